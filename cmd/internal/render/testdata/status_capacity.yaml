health: OK
summary: "2 of 2 nodes are up (leader: n2)"
problems:
  - code: near_limit
    severity: warning
    message: "the memory_bytes limit is 84% used (memory for grants, leases and waiters: 600.0 MiB of 710.0 MiB, largest: principal shop)"
    advice: release unused locks, or add a cluster
  - code: near_limit
    severity: warning
    node: n1
    message: "the watches limit on n1 is 90% used (open watches: 9 of 10)"
    advice: watch a common prefix instead of many paths
cluster: dev
cluster_id: "6b1f0c9d"
epoch: 1
quorum: true
leader: n2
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
      position: "97.1"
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
      capacity:
        - name: locks
          used: 99
          limit: 100
        - name: watches
          used: 9
          limit: 10
    lag_entries: 1
  - node: n2
    address: "127.0.0.1:7412"
    status:
      node: n2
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
      disk_free_bytes: 5368709120
      capacity:
        - name: locks
          used: 79
          limit: 100
        - name: memory_bytes
          used: 629145600
          limit: 744488960
          subject: principal shop
        - name: watches
          used: 1
          limit: 10
    lag_entries: 0
