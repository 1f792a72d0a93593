---
position: "12.3"
kind: value set
time_ns: 0
path: /a
session: 7
token: "9"
value:
  text: node 3
  version: "10"
