locks:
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
  - path: /unfinished
    state: HELD
    waiters: 0
    last_token: "8"
    now_ns: 100000000000
    holders:
      - path: /unfinished
        mode: exclusive
        token: "8"
        floor: "0"
        hold_count: 1
        granted_position: "0.0"
        granted_at_ns: 10000000000
        persistent: true
  - path: /z
    state: FREE
    waiters: 0
    last_token: "9"
    now_ns: 0
    value:
      text: "long long long long long long long long long "
      version: "10"
  - path: /zz
    state: FREE
    waiters: 0
    last_token: "9"
    now_ns: 0
    value:
      base64: /w==
      version: "11"
      grant_token: "3"
total: 4
read_info:
  node: ""
  position: "0.0"
  linearizable: true
  staleness_ns: 0
