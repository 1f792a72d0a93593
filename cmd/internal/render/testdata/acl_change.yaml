changed: false
added: []
removed:
  - principal: team-a
    path: /team-a
    permissions: admin
losses:
  - principal: team-a
    held_locks:
      - /team-a/1
      - /team-a/2
      - /team-a/3
      - /team-a/4
    awaited_locks:
      - /team-a/5
    loses_all_permissions: true
