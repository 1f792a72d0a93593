health: DOWN
summary: no node is responding
problems:
  - code: no_quorum
    severity: critical
    message: no node is responding
    advice: start the nodes, or check the network; `lockstep config` shows the endpoints in use
  - code: unreachable
    severity: error
    node: n1
    message: "n1: no answer within 2s"
    advice: start n1, or check its log and the network
cluster: ""
epoch: 0
quorum: false
nodes:
  - node: n1
    address: "127.0.0.1:7411"
    problem: no answer within 2s
    lag_entries: 0
