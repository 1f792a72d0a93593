---
position: "12.3"
kind: listing
time_ns: 0
locks:
  - path: /orders/eu/42
    state: HELD
    holders:
      - path: /orders/eu/42
        session: 7
        owner: 4294967296
        mode: exclusive
        token: "18446744073709551615"
        floor: "41"
        count: 1
        since: "90.1"
        since_ns: 25000000000
        until_ns: 130000000000
    waiters: 2
    last_token: "18446744073709551615"
    now_ns: 100000000000
  - path: /reports
    state: HELD
    holders:
      - path: /reports
        session: 8
        mode: shared
        token: "5"
        floor: "3"
        count: 1
        since: "0.0"
        since_ns: 96000000000
      - path: /reports
        session: 9
        mode: shared
        token: "6"
        floor: "3"
        count: 2
        since: "0.0"
        since_ns: 99000000000
    waiters: 0
    last_token: "6"
    now_ns: 100000000000
  - path: /settling
    state: CLOSED
    lock_delays:
      - mode: exclusive
        token: "4"
        until_ns: 4000000000000
    waiters: 0
    last_token: "4"
    now_ns: 100000000000
