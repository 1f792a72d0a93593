effective:
  cluster:
    value: orders
    source: /etc/lockstep/client.yaml:3
  endpoints:
    value:
      - "10.0.0.2:7411"
    source: "--endpoints"
  ca:
    value: /etc/lockstep/ca.pem
    source: /etc/lockstep/client.yaml:5
  cert:
    value: /etc/lockstep/client.pem
    source: /etc/lockstep/client.yaml:6
  key:
    value: /etc/lockstep/client-key.pem
    source: /etc/lockstep/client.yaml:7
  certificate:
    principal: backup
    valid_until: "2030-12-20T13:00:00Z"
clusters:
  - name: billing
    default: false
    endpoints:
      - "10.1.0.1:7411"
    certificate:
      problem: no such file
    source: /home/eva/.config/lockstep/client.yaml:2
  - name: orders
    default: true
    endpoints:
      - "10.0.0.1:7411"
      - "10.0.0.2:7411"
    certificate:
      principal: backup
      valid_until: "2030-12-20T13:00:00Z"
    source: /etc/lockstep/client.yaml:3
