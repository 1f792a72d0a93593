---
kind: history gone
oldest: "40.0"
position: "12.3"
locks:
  - path: /reports
    state: HELD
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
    waiters: 0
    last_token: "6"
    now_ns: 100000000000
