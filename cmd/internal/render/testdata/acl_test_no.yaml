principal: team-b
right: value
path: /team-a/1
allowed: false
