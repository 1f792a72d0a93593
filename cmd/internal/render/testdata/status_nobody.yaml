cluster: ""
epoch: 0
quorum: false
nodes:
  - node: n1
    address: 127.0.0.1:7411
    problem: no answer within 2s
    lag: 0
