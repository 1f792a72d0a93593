---
position: "12.3"
kind: leadership began
time_ns: 0
node: n2
term: 4
