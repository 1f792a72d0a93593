principal: team-b
permission: value
path: /team-a/1
allowed: false
