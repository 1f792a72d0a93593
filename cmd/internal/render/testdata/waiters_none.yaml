waiters: []
read_info:
  node: ""
  position: "0.0"
  linearizable: false
  staleness_ns: 0
now_ns: 0
