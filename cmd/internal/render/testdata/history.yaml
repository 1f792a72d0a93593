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
  - time: "2026-03-01T10:00:00Z"
    action: connection-rejected
    host: "192.0.2.7:5000"
    reason: unknown authority
    lost_records: 3
    epoch: 1
    index: 80
    ordinal: 1
    node: n2
more: true
gaps:
  - from_start: true
    until: "2026-03-01T11:30:00Z"
  - from_start: false
    until: "2026-03-01T11:40:00Z"
  - from_start: false
    until: "2026-02-28T16:00:00Z"
  - from_start: false
    until: "2026-03-01T11:00:00Z"
    action: use
    principal: mallory
    lost_records: 48211
    since: "2026-03-01T09:00:00Z"
  - from_start: false
    until: "2026-03-01T11:00:00Z"
    action: rejected
    since: "2026-03-01T09:00:00Z"
nodes:
  - node: n1
  - node: n2
  - node: n3
    problem: it did not answer
