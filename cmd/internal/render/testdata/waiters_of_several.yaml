waiters:
  - waiter: 3
    path: /orders/eu/42
    session: 8
    owner: 0
    mode: exclusive
    sequence: 0
    since: "0.0"
    since_ns: 40000000000
    ahead: 0
  - waiter: 5
    path: /orders/eu/42
    session: 11
    owner: 0
    mode: shared
    sequence: 0
    since: "0.0"
    since_ns: 98000000000
    deadline_ns: 108000000000
    ahead: 1
    and:
      - path: /b
        mode: shared
      - path: /c
        mode: mode(0)
      - path: /d
        mode: mode(0)
      - path: /e
        mode: mode(0)
      - path: /f
        mode: mode(0)
sessions:
  - session: 11
    state: STATE(0)
    principal: ""
    label: eva@desk[99] report
    ttl_ns: 0
    grace_ns: 0
    grants: 0
    waiters: 0
    opened: "0.0"
    opened_ns: 0
read:
  node: ""
  position: "0.0"
  linearizable: true
  age_ns: 0
now_ns: 100000000000
