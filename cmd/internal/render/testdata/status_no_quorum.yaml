health: DOWN
summary: "no quorum: 1 of 3 voters are up"
problems:
  - code: no_quorum
    severity: critical
    message: "no quorum: 1 of 3 voters are up"
    advice: start a majority of the nodes with their own data directories, or repair the network; if a majority of the disks is permanently lost, see `lockstepd recover --help`
  - code: unreachable
    severity: error
    node: n2
    message: "n2: no answer within 2s"
    advice: start n2, or check its log and the network
  - code: unreachable
    severity: error
    node: n3
    message: "n3: no answer within 2s"
    advice: start n3, or check its log and the network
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
  - node: n2
    address: "127.0.0.1:7412"
    problem: no answer within 2s
    lag_entries: 0
  - node: n3
    address: "127.0.0.1:7413"
    problem: no answer within 2s
    lag_entries: 0
