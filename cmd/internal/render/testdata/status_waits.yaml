health: DEGRADED
summary: "2 of 3 nodes are up (leader: n1)"
problems:
  - code: not_joined
    severity: error
    node: n3
    message: n3 has an empty disk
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
      sessions: 1
      locks: 2
      waiters: 0
      last_token: "17"
      snapshot_index: 64
      digest: ""
      digest_index: 0
      uptime_ns: 5580000000000
    lag_entries: 0
  - node: n2
    address: "127.0.0.1:7412"
    status:
      node: n2
      version: v1
      cluster: dev
      cluster_id: "6b1f0c9d"
      epoch: 1
      role: follower
      term: 4
      members: null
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
    lag_entries: 0
  - node: n3
    address: "127.0.0.1:7413"
    status:
      node: n3
      version: v1
      cluster: dev
      join_wait_reason: n3 has an empty disk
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
          node: n3
          message: n3 has an empty disk
    lag_entries: 98
