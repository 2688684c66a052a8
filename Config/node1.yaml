# Node 1 of a three-node cluster on one machine. From the repository's root:
#
#   latchd --config Config/node1.yaml --bootstrap     the very first start, once
#   latchd --config Config/node1.yaml                 every later start
#   latchd --config Config/node1.yaml --check         check this file, start nothing
#
# For three machines on a LAN, give each machine one of the three files and change in ALL of them:
#   - members: replace each 127.0.0.1 by the machine's name or address, for example 10.0.0.11 to .13.
#     The ports may then be the same on every machine.
#   - data: a directory on a local disk that survives restarts, for example /var/lib/latchd.
#   - tls: take the # away, and make certificates: latchctl cert cluster FILE
#   - cluster: a name of your own, so that a test cluster never talks to this one.
# At the very first start, nodes with different lists of members refuse each other.
#
# Durations need a unit: 50ms, 10s, 2m, 1h. Sizes too: 16KiB, 64MiB.

# The same on all nodes: 1 to 64 letters, digits, '-', '.' and '_'.
cluster: latch-demo

# The id of this node among the members. Only this line and `data` differ between the nodes.
node: 1

# The directory for this node's term, vote, log and snapshots. Relative to this file.
data: ../data/node1

# The directory with this node's certificate, relative to this file. A node that other machines can reach
# needs one, or the line `insecure: true`: Docs/Security.md.
# tls: tls

# All nodes, including this one. Three is the usual number; five survive two failures at once.
#   peer:   the address for the other nodes. Block this port for all other machines.
#   client: the address for programs and latchctl.
#   status: the address of its status site: a page, health checks and metrics, without a password.
#           Without this line there is no site.
members:
  - id: 1
    peer: 127.0.0.1:7301
    client: 127.0.0.1:7401
    status: 127.0.0.1:7501
  - id: 2
    peer: 127.0.0.1:7302
    client: 127.0.0.1:7402
    status: 127.0.0.1:7502
  - id: 3
    peer: 127.0.0.1:7303
    client: 127.0.0.1:7403
    status: 127.0.0.1:7503

# Everything below is optional. Values in comments are the defaults.

# The addresses to listen on, if they differ from those of the member above (containers, NAT).
# listen:
#   peer: 0.0.0.0:7301
#   client: 0.0.0.0:7401

# The address of the status site, if it differs from that of the member above.
# status: 0.0.0.0:7501

raft:
  # Time between two signs of life of the leader.
  heartbeat: 50ms
  # A node starts an election after a random time from this range without a leader. At least five
  # heartbeats. For links slower than a LAN, multiply all three durations by the same number.
  election_timeout: 300ms..600ms
  # unreachable_leader_delay: 8ms    # when the leader's process is known to be gone

# sessions:
#   # After each election no lease ends for this time, so that clients find the new leader.
#   grace: 2s

# Calls past a limit fail with a clear error, and the cluster goes on.
# limits:
#   requests_in_flight: 50000
#   event_streams: 50000
#   client_connections: 10000
#   client_connections_per_address: 9000
#   request_timeout: 5s
#   uncommitted_bytes: 64MiB

# snapshot:
#   every_entries: 20000     # smaller: faster restart; larger: less work
#   keep_entries: 10000      # for nodes that are a little behind

log:
  # trace, debug, info, notice, warning, error or critical
  level: info
  # text for people, json for log collectors
  format: text
  # true: a line for each change of a holder, and for each deletion of a latch
  # holders: false
