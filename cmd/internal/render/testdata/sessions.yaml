sessions:
  - session: 7
    state: ALIVE
    principal: operator
    label: build@host:1234
    ttl_ns: 10000000000
    grace_ns: 4000000000
    grants: 1
    waiters: 0
    opened_position: "0.0"
    opened_at_ns: 0
  - session: 8
    state: JEOPARDY
    principal: operator
    ttl_ns: 3600000000000
    grace_ns: 1440000000000
    unresponsive_ns: 900000000000
    grants: 0
    waiters: 1
    opened_position: "0.0"
    opened_at_ns: 0
  - session: 9
    state: EXPIRED
    ended: true
    principal: operator
    ttl_ns: 129600000000000
    grace_ns: 3600000000000
    grants: 0
    waiters: 0
    opened_position: "0.0"
    opened_at_ns: 0
total: 3
principals:
  - principal: operator
    sessions: 3
    grants: 1
    waiters: 1
    requests_per_second: 0
read_info:
  node: n2
  position: "118.0"
  linearizable: false
  staleness_ns: 300000000
