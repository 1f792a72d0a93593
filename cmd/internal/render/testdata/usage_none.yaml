principals: []
read_info:
  node: ""
  position: "0.0"
  linearizable: false
  staleness_ns: 0
