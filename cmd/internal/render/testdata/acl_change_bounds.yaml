changed: true
added: []
removed: []
added_quotas:
  - principal: ci
    locks: 50
    requests: 2000
    priority_below: 1
  - namespace: /
    locks: 7
removed_quotas:
  - principal: ci
    locks: 5
revoked:
  - principal: ann
    before: "2026-03-01T12:00:00Z"
  - serial: "91"
  - password: "3f9a0c51d27e"
losses: []
