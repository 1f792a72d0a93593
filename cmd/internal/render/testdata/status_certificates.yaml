health: OK
summary: "3 of 3 nodes are up (leader: n1)"
problems:
  - code: certificate_expiring
    severity: warning
    node: n2
    message: the certificate of node n2 expires in 12 days
    advice: renew it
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
      certificates:
        valid_until: "2028-12-22T00:00:00Z"
        issuer: "9f8e7d6c"
        cas:
          - id: "0a1b2c3d"
            name: dev authority
            valid_until: "2027-01-11T00:00:00Z"
            clients: 3
          - id: "9f8e7d6c"
            name: dev authority
            valid_until: "2036-12-22T00:00:00Z"
            clients: 1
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
      certificates:
        valid_until: "2027-01-03T00:00:00Z"
        issuer: "0a1b2c3d"
        cas:
          - id: "0a1b2c3d"
            name: dev authority
            valid_until: "2027-01-11T00:00:00Z"
            clients: 3
      problems:
        - code: certificate_expiring
          severity: warning
          node: n2
          message: the certificate of node n2 expires in 12 days
          advice: renew it
    lag_entries: 0
  - node: n3
    address: "127.0.0.1:7413"
    status:
      node: n3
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
cas:
  - id: "0a1b2c3d"
    name: dev authority
    valid_until: "2027-01-11T00:00:00Z"
    trusted_by:
      - n1
      - n2
    nodes:
      - n2
    clients: 6
  - id: "9f8e7d6c"
    name: dev authority
    valid_until: "2036-12-22T00:00:00Z"
    trusted_by:
      - n1
    nodes:
      - n1
    clients: 1
