---
position: "12.3"
kind: grant ended
time_ns: 0
path: /a
session: 7
mode: shared
token: "9"
reason: session expired
