waiters:
  - waiter: 3
    path: /orders/eu/42
    session: 8
    owner: 0
    mode: exclusive
    sequence: 0
    queued_position: "0.0"
    queued_at_ns: 40000000000
    waiters_ahead: 0
  - waiter: 5
    path: /orders/eu/42
    session: 11
    owner: 0
    mode: shared
    sequence: 0
    queued_position: "0.0"
    queued_at_ns: 98000000000
    deadline_ns: 108000000000
    waiters_ahead: 1
sessions:
  - session: 11
    state: STATE(0)
    principal: ""
    label: eva@desk[99] report
    ttl_ns: 0
    grace_ns: 0
    grants: 0
    waiters: 0
    opened_position: "0.0"
    opened_at_ns: 0
read_info:
  node: ""
  position: "0.0"
  linearizable: true
  staleness_ns: 0
now_ns: 100000000000
