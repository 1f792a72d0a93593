records:
  - time: "2026-03-01T12:00:00Z"
    action: broken
    path: /deploy
    principal: ci
    host: build-7
    client: ci@build-7[4711] make
    session: 7
    mode: exclusive
    token: "42"
    held_ms: 5400000
    actor: alice
    actor_client: alice@laptop[12] release
    reason: "it is stuck \x1b[2J"
    relay_node: n3
    epoch: 1
    index: 99
    ordinal: 1
  - time: "2026-03-01T10:30:00Z"
    action: granted
    path: /deploy
    principal: ci
    host: build-7
    client: ci@build-7[4711] make
    session: 7
    mode: exclusive
    token: "42"
    epoch: 1
    index: 90
    ordinal: 1
more: false
gaps:
  - from_start: true
    until: "2026-03-01T11:30:00Z"
nodes:
  - node: n1
