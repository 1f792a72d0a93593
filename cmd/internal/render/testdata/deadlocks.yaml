deadlocks:
  - position: "40.1"
    time_ns: 0
    links:
      - session: 8
        owner: 1
        path: /b
        mode: mode(0)
        token: "6"
      - session: 9
        owner: 1
        path: /a
        mode: mode(0)
    cycle_length: 2
  - position: "42.1"
    time_ns: 0
    links:
      - session: 11
        owner: 1
        path: /a
        mode: mode(0)
        token: "7"
    cycle_length: 1
clients:
  "8": ci@build[17] make
  "9": ""
read_info:
  node: ""
  position: "0.0"
  linearizable: true
  staleness_ns: 0
