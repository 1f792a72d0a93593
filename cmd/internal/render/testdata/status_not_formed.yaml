health: DOWN
summary: "cluster dev has not formed: 1 of 2 nodes are running"
problems:
  - code: no_quorum
    severity: critical
    message: "cluster dev has not formed: 1 of 2 nodes are running"
    advice: start all members, and see what each one is waiting for
  - code: not_joined
    severity: error
    node: n1
    message: n1 waits for n2
  - code: unreachable
    severity: error
    node: n2
    message: "n2: no answer within 2s"
    advice: start n2, or check its log and the network
cluster: dev
epoch: 1
quorum: false
nodes:
  - node: n1
    address: "127.0.0.1:7411"
    status:
      node: n1
      version: v1
      cluster: dev
      join_wait_reason: n1 waits for n2
      epoch: 1
      role: follower
      term: 4
      members: null
      position: "0.1"
      commit_index: 0
      log_time_ns: 0
      serving: false
      quorum: false
      sessions: 1
      locks: 2
      waiters: 0
      last_token: "17"
      snapshot_index: 64
      digest: ""
      digest_index: 0
      uptime_ns: 5580000000000
      problems:
        - code: not_joined
          severity: error
          node: n1
          message: n1 waits for n2
    lag_entries: 0
  - node: n2
    address: "127.0.0.1:7412"
    problem: no answer within 2s
    lag_entries: 0
