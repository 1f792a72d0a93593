# Copy this file to /etc/lockstep/node.yaml and adapt it. Then run `systemctl start lockstepd`.
# `lockstepd serve --help` explains every option.

# The node ID. It must match the node certificate.
node: n1
cluster: orders
listen: 0.0.0.0:7411
# The address that clients and other nodes use to connect to this node.
advertise: 10.0.0.1:7411
data: /var/lib/lockstep

# Use the same list on every node of a new cluster, then run `lockstep init` once.
# Omit it to join an existing cluster.
members:
  n1: 10.0.0.1:7411
  n2: 10.0.0.2:7411
  n3: 10.0.0.3:7411

# Clients that may change membership, save backups and set the initial ACL. Must match on all nodes.
operators: [operator]

# Generate these files with `lockstepd certs node n1`. The key should be owned by root:lockstep
# with mode 640.
tls:
  ca: ca.pem
  certificate: node.pem
  key: node-key.pem

# Scheduled backups. Create the directory first: install -d -o lockstep -m 700 /var/backups/lockstep
#backup:
#  directory: /var/backups/lockstep
#  every: 6h
#  keep: 28

# Expose metrics to a remote Prometheus server. Generate the token with `openssl rand -hex 32`.
# The token file should be owned by root:lockstep with mode 640.
#admin:
#  listen: 0.0.0.0:7421
#  token: /etc/lockstep/admin-token

# Accept Redis lock clients over TLS. Create their passwords with `lockstep passwords issue`.
# `plain: true` also accepts clients without TLS, which send their passwords unencrypted.
#redis:
#  listen: 0.0.0.0:6379
#  plain: false
