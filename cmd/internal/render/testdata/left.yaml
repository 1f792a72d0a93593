orphans:
  - path: /a
    kind: lock
    token: "7"
    principal: team-a
    freed: true
  - path: /a
    kind: lock delay
    token: "8"
    principal: team-a
  - path: /b
    kind: value
    principal: team-a
    problem: the lock is not free
read_info:
  node: ""
  position: "0.0"
  linearizable: true
  staleness_ns: 0
