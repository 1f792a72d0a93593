rules:
  - principal: team-a
    path: /team-a
    permissions: admin
quotas: []
revoked: []
version: 0
principal: team-a
operator: false
