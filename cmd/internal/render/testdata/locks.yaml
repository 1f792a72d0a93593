locks:
  - path: /orders/eu/42
    state: HELD
    waiters: 2
    last_token: "18446744073709551615"
    now_ns: 100000000000
    holders:
      - path: /orders/eu/42
        session: 7
        owner: 4294967296
        mode: exclusive
        token: "18446744073709551615"
        floor: "41"
        hold_count: 1
        granted_position: "90.1"
        granted_at_ns: 25000000000
        expires_at_ns: 130000000000
        client:
          principal: operator
          label: build@host:1234
  - path: /reports
    state: HELD
    waiters: 0
    last_token: "6"
    now_ns: 100000000000
    holders:
      - path: /reports
        session: 8
        mode: shared
        token: "5"
        floor: "3"
        hold_count: 1
        granted_position: "0.0"
        granted_at_ns: 96000000000
      - path: /reports
        session: 9
        mode: shared
        token: "6"
        floor: "3"
        hold_count: 2
        granted_position: "0.0"
        granted_at_ns: 99000000000
  - path: /settling
    state: DELAYED
    lock_delays:
      - mode: exclusive
        token: "4"
        expires_at_ns: 4000000000000
    waiters: 0
    last_token: "4"
    now_ns: 100000000000
total: 3
read_info:
  node: n1
  position: "120.2"
  linearizable: true
  staleness_ns: 0
