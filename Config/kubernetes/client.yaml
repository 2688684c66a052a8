# A pod that runs a job under the latch `report`, for the Helm release latchd in the namespace latchd.
# Docs/Kubernetes.md makes its Secret and its rule. Write the names of your images into this file.
apiVersion: v1
kind: Pod
metadata:
  name: report
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    # The job may read its key.
    fsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    # latchctl is static, so its copy runs in any image.
    - name: latchctl
      image: registry.example.com/latchd:0.6.0
      command: [cp, /usr/local/bin/latchctl, /tools/]
      securityContext: &restricted
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: tools, mountPath: /tools}
  containers:
    - name: report
      image: debian:bookworm-slim
      # The guard passes the latch on if `run` is killed.
      command: [/tools/latchctl, guard, --kill-mode, mixed, --,
        /tools/latchctl, run, report, --no-preempt, --, sh, -c, 'echo "working with token $LATCHD_FENCING_TOKEN"']
      env:
        - {name: LATCHCTL_TLS, value: /tls}
        - name: LATCHCTL_ENDPOINTS
          value: "latchd-0.latchd-nodes.latchd.svc:7401,latchd-1.latchd-nodes.latchd.svc:7401,\
            latchd-2.latchd-nodes.latchd.svc:7401"
      securityContext: *restricted
      volumeMounts:
        - {name: tools, mountPath: /tools, readOnly: true}
        - {name: tls, mountPath: /tls}
        - {name: scratch, mountPath: /tmp}
  volumes:
    - {name: tools, emptyDir: {}}
    - {name: scratch, emptyDir: {}}
    - {name: tls, secret: {secretName: latchd-client-report, defaultMode: 0440}}
