rules:
  - principal: ops
    path: /
    permissions: admin
  - principal: team-a
    path: /team-a
    permissions: admin
  - principal: team-a
    path: /team-a/builds
    permissions: acquire,value
quotas:
  - principal: "*"
    sessions: 1000
    requests: 500
    priority_below: 100
  - principal: ci
    locks: 50
  - namespace: /
    locks: 100000
revoked:
  - principal: ann
    before: "2027-01-15T08:00:00Z"
  - principal: bob
    serial: "5f0a"
version: 7
principal: ops
operator: true
