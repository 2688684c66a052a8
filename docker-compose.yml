# Three nodes in containers. `make up` starts them, and upgrades them one after the other. By hand, run
# this the very first time:
#
#   LATCHD_START=--bootstrap docker compose up --build --detach
#   docker compose up --detach
#
# The second command makes the containers anew with --join. That flag does nothing while a node has its
# data. A node that lost its volume copies everything from the others, and takes its old place.

x-node: &node
  # Set LATCHD_IMAGE to use an image of a registry instead of the one that is built here.
  image: ${LATCHD_IMAGE:-latchd}
  # A node comes back after a crash, the kernel's out-of-memory killer, kill -9, or a reboot of the
  # machine. After `docker stop` and `docker kill` it stays down until `docker compose up --detach`.
  # Its identity and votes are in the volume.
  restart: unless-stopped
  stop_grace_period: 10s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # For latchctl in the container, also in the image's health check.
  environment: {LATCHCTL_TLS: /certificates/admin}
  depends_on:
    certificates: {condition: service_completed_successfully}

services:
  # Makes the certificates of the nodes and of an administrator, unless they are there. The nodes do not
  # see the key of the authority.
  certificates:
    image: ${LATCHD_IMAGE:-latchd}
    build: .
    entrypoint: latchctl cert cluster /etc/latchd/node1.yaml
    working_dir: /certificates
    volumes: ["certificates:/certificates", "authority:/certificates/ca"]

  node1:
    <<: *node
    build: .
    command: --config /etc/latchd/node1.yaml ${LATCHD_START:---join}
    ports: ["127.0.0.1:7401:7401", "127.0.0.1:7501:7501"]
    volumes: ["node1:/var/lib/latchd", "certificates:/certificates:ro"]

  node2:
    <<: *node
    build: .
    command: --config /etc/latchd/node2.yaml ${LATCHD_START:---join}
    ports: ["127.0.0.1:7402:7401", "127.0.0.1:7502:7501"]
    volumes: ["node2:/var/lib/latchd", "certificates:/certificates:ro"]

  node3:
    <<: *node
    build: .
    command: --config /etc/latchd/node3.yaml ${LATCHD_START:---join}
    ports: ["127.0.0.1:7403:7401", "127.0.0.1:7503:7501"]
    volumes: ["node3:/var/lib/latchd", "certificates:/certificates:ro"]

volumes:
  authority: { name: latchd-authority }
  certificates: { name: latchd-certificates }
  node1: { name: latchd-node1 }
  node2: { name: latchd-node2 }
  node3: { name: latchd-node3 }
