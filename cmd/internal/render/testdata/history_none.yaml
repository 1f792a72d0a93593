records: []
more: false
gaps:
  - from_start: true
nodes:
  - node: n1
