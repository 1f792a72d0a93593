health: DEGRADED
summary: "1 of 3 nodes are up (leader: n1)"
problems:
  - code: unreachable
    severity: error
    node: n2
    message: "n2: no answer within 2s"
    advice: start n2, or check its log and the network; if it is permanently lost, see `lockstep members replace --help`
  - code: not_joined
    severity: error
    node: n3
    message: n3 is no longer a member of the cluster, but is still running
    advice: stop it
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
      members:
        - node: n1
          address: ""
          voter: true
        - node: n2
          address: ""
          voter: true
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
    problem: no answer within 2s
    lag_entries: 0
  - node: n3
    address: "127.0.0.1:7413"
    status:
      node: n3
      version: v1
      cluster: dev
      cluster_id: "6b1f0c9d"
      epoch: 1
      role: candidate
      term: 4
      members: null
      position: "90.1"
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
    lag_entries: 8
