records: []
more: false
missing:
  - from_start: true
nodes:
  - node: n1
