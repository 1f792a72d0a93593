# Copy this file to /etc/lockstep/node.yaml and adapt it. Then run `systemctl start lockstepd`.
# `lockstepd serve --help` explains every option.

# The ID of this machine's node, as in its certificate.
node: n1
cluster: orders
listen: 0.0.0.0:7411
# The address at which the other nodes and the clients reach this machine.
advertise: 10.0.0.1:7411
data: /var/lib/lockstep

# The same on all nodes of a new cluster. Leave it out to join an existing one.
members:
  n1: 10.0.0.1:7411
  n2: 10.0.0.2:7411
  n3: 10.0.0.3:7411

# The clients that may change members, save backups and set the first permissions. The same on all nodes.
operators: [operator]

# The files that `lockstepd certs node n1` wrote. The key belongs to root and the group lockstep, with
# mode 640.
tls:
  ca: ca.pem
  certificate: node.pem
  key: node-key.pem

# Backups. Create the folder first: install -d -o lockstep -m 700 /var/backups/lockstep
#backup:
#  directory: /var/backups/lockstep
#  every: 6h
#  keep: 28

# Metrics for a Prometheus on another machine. Create the token with `openssl rand -hex 32`. Like the key,
# it belongs to root and the group lockstep, with mode 640.
#admin:
#  listen: 0.0.0.0:7421
#  token: /etc/lockstep/admin-token

# A port for Redis lock clients, with TLS. They log in with a password of `lockstep passwords issue`.
# `plain: true` also admits clients without TLS, whose passwords cross the network unencrypted.
#redis:
#  listen: 0.0.0.0:6379
#  plain: false
