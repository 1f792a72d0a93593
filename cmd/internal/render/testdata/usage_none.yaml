principals: []
read:
  node: ""
  position: "0.0"
  linearizable: false
  age_ns: 0
