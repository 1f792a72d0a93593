principal: team-a
permission: value
path: /team-a/1
allowed: true
rule:
  principal: team-a
  path: /team-a
  permissions: admin
