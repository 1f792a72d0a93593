health: OK
summary: "1 of 1 nodes are up (leader: n1)"
problems: []
cluster: dev
cluster_id: "6b1f0c9d"
epoch: 1
quorum: true
leader: n1
nodes:
  - node: n1
    address: "127.0.0.1:7411"
    status:
      node: n1
      version: v1
      cluster: dev
      cluster_id: "6b1f0c9d"
      epoch: 1
      role: leader
      term: 4
      members: null
      position: "98.1"
      commit_index: 0
      log_time_ns: 0
      serving: true
      quorum: true
      sessions: 0
      locks: 0
      waiters: 0
      last_token: "0"
      snapshot_index: 64
      digest: ""
      digest_index: 0
      uptime_ns: 5580000000000
      counts_hidden: true
    lag_entries: 0
