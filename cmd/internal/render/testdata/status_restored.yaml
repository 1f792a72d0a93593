health: DOWN
summary: no leader yet
problems:
  - code: no_quorum
    severity: critical
    message: no leader yet
    advice: see what each node is waiting for
  - code: not_joined
    severity: error
    node: n1
    message: "n1 has begun a new epoch, and serves as soon as 2 of its members have the data: start n2 and n3"
cluster: dev
cluster_id: "6b1f0c9d"
epoch: 1
quorum: false
nodes:
  - node: n1
    address: "127.0.0.1:7411"
    status:
      node: n1
      version: v1
      cluster: dev
      cluster_id: "6b1f0c9d"
      join_wait_reason: "n1 has begun a new epoch, and serves as soon as 2 of its members have the data: start n2 and n3"
      epoch: 1
      role: follower
      term: 4
      members:
        - node: n1
          address: ""
          voter: true
      position: "98.1"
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
          message: "n1 has begun a new epoch, and serves as soon as 2 of its members have the data: start n2 and n3"
    lag_entries: 0
