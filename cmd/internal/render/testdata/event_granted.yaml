---
position: "12.3"
kind: granted
time_ns: 5000000000
path: /a
session: 7
owner: 4294967296
mode: exclusive
token: "9"
floor: "8"
hold_count: 1
waiter: 4
expires_at_ns: 65000000000
