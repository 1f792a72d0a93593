orphans: []
read:
  node: ""
  position: "0.0"
  linearizable: false
  staleness_ns: 0
