# Three nodes of latchd for Kubernetes 1.23 or newer. Write your image's name into this file (one
# place), then run:
#
#   kubectl create namespace latchd
#   kubectl --namespace latchd create configmap latchd-start --from-literal=LATCHD_START=--bootstrap
#   kubectl apply --filename latchd.yaml
#   kubectl --namespace latchd rollout status statefulset latchd
#   kubectl --namespace latchd delete configmap latchd-start
#
# Do not skip the last line: --bootstrap is for the very first start. A node that loses its volume later
# starts with --join: it copies everything from the others, and takes its old place.

# The nodes find each other by these names.
apiVersion: v1
kind: Service
metadata:
  name: latchd-nodes
  namespace: latchd
spec:
  clusterIP: None
  # A node becomes ready only after it has found a majority by these names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: latchd}
  ports:
    - {name: peers, port: 7301}
    - {name: clients, port: 7401}
    - {name: status, port: 7501}
---
# For clients: latchd.latchd.svc:7401 is any ready node.
apiVersion: v1
kind: Service
metadata:
  name: latchd
  namespace: latchd
spec:
  selector: {app.kubernetes.io/name: latchd}
  ports:
    - {name: clients, port: 7401}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: latchd
  namespace: latchd
data:
  # Config/node1.yaml explains every key. Each pod puts its own number into the line `node`.
  node.yaml: |
    cluster: latch-kubernetes
    node: 1
    # A subdirectory, because the top directory of the volume belongs to root.
    data: /var/lib/latchd/data
    members:
      - id: 1
        peer: latchd-0.latchd-nodes.latchd.svc:7301
        client: latchd-0.latchd-nodes.latchd.svc:7401
        status: latchd-0.latchd-nodes.latchd.svc:7501
      - id: 2
        peer: latchd-1.latchd-nodes.latchd.svc:7301
        client: latchd-1.latchd-nodes.latchd.svc:7401
        status: latchd-1.latchd-nodes.latchd.svc:7501
      - id: 3
        peer: latchd-2.latchd-nodes.latchd.svc:7301
        client: latchd-2.latchd-nodes.latchd.svc:7401
        status: latchd-2.latchd-nodes.latchd.svc:7501
    # Every pod of the Kubernetes cluster may use the latches, but a NetworkPolicy keeps others from the port
    # for peers. Certificates do more: Docs/Security.md.
    insecure: true
    listen:
      peer: 0.0.0.0:7301
      client: 0.0.0.0:7401
    status: 0.0.0.0:7501
    log:
      format: json
---
# Only nodes may speak to nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: latchd
  namespace: latchd
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: latchd}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7401}, {port: 7501}]
    - ports: [{port: 7301}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: latchd}
---
# A drain takes one node at a time, because the majority is two of three.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: latchd
  namespace: latchd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: latchd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: latchd
  namespace: latchd
spec:
  replicas: 3
  serviceName: latchd-nodes
  # All pods start at once: a single node finds no majority and never becomes ready.
  podManagementPolicy: Parallel
  # An upgrade takes the next node after the last one was ready for this many seconds.
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: latchd}
  template:
    metadata:
      labels: {app.kubernetes.io/name: latchd}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # latchd hands leadership over and ends within 5 s by itself.
      terminationGracePeriodSeconds: 10
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: latchd}
      securityContext:
        runAsNonRoot: true
        runAsUser: 7301
        runAsGroup: 7301
        # The node may write to a new volume.
        fsGroup: 7301
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: latchd
          image: latchd:latest
          imagePullPolicy: IfNotPresent
          # latchd-0 is node 1.
          command:
            - /bin/sh
            - -ec
            - |
              node=$((${HOSTNAME##*-} + 1))
              sed "s/^node: .*/node: $node/" /etc/latchd/node.yaml > /tmp/node.yaml
              exec latchd --config /tmp/node.yaml ${LATCHD_START:---join}
          envFrom:
            - configMapRef: {name: latchd-start, optional: true}
          ports:
            - {name: peers, containerPort: 7301}
            - {name: clients, containerPort: 7401}
            - {name: status, containerPort: 7501}
          # Reading the data may take a while.
          startupProbe:
            httpGet: {path: /livez, port: status}
            periodSeconds: 2
            failureThreshold: 60
          # Passes if the node's loop answers. A node without a majority is alive, and waits.
          livenessProbe:
            httpGet: {path: /livez, port: status}
            periodSeconds: 10
            timeoutSeconds: 3
          readinessProbe:
            httpGet: {path: /readyz, port: status}
            periodSeconds: 2
            timeoutSeconds: 2
          # No limit of processor time: a node that waits for the processor loses its leadership.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/latchd}
            - {name: configuration, mountPath: /etc/latchd}
            - {name: scratch, mountPath: /tmp}
      volumes:
        - name: configuration
          configMap: {name: latchd}
        - name: scratch
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
