locks: []
total: 0
read_info:
  node: n2
  position: "118.0"
  linearizable: false
  staleness_ns: -1
