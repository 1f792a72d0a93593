principal: team-a
right: value
path: /team-a/1
allowed: true
rule:
  principal: team-a
  path: /team-a
  rights: admin
