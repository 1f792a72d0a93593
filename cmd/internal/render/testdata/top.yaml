cluster:
  health: DEGRADED
  summary: "2 of 3 nodes are up (leader: n1)"
  problems:
    - code: unreachable
      severity: error
      node: n3
      message: "n3: no answer within 2s"
      advice: start n3, or check its log and the network; if it is permanently lost, see `lockstep members replace --help`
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
        position: "100.1"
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
        clients: 12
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
      lag_entries: 2
    - node: n3
      address: "127.0.0.1:7413"
      problem: no answer within 2s
      lag_entries: 0
period_ns: 2000000000
grants_per_second: 1234.5
requests_per_second:
  n1: 2469
  n2: 0.4
locks:
  - path: /orders/eu/42
    mode: exclusive
    waiters: 2
    wait_time_ns: 60000000000
    waiter: session 8
    holders: 1
    hold_time_ns: 75000000000
    holder: build@host:1234
  - path: /redis/0/hot
    mode: exclusive
    waiters: 0
    wait_time_ns: 99999999999
    waiter: "(polling)"
    attempts:
      granted: 9
      rejected: 91
      rejected_since_ns: 1
    holders: 1
    hold_time_ns: 75000000000
    holder: build@host:1234
  - path: /reports
    mode: shared
    waiters: 0
    wait_time_ns: 0
    holders: 2
    hold_time_ns: 4000000000
    holder: session 8
sessions:
  - session: 7
    state: ALIVE
    label: build@host:1234
    principal: operator
    grants: 1
    waiters: 0
    requests_per_second: 0
  - session: 8
    state: JEOPARDY
    principal: operator
    grants: 0
    waiters: 1
    unresponsive_ns: 900000000000
    requests_per_second: 0
principals:
  - principal: ci
    sessions: 12
    locks: 40
    waiters: 3
    orphaned_locks: 2
    values: 1
    value_bytes: 4096
    rules: 0
    memory_bytes: 1048576
    requests_per_second: 0
    quota:
      principal: ci
      sessions: 1000
      locks: 50
      requests: 500
      priority_below: 100
  - principal: ops
    sessions: 1
    locks: 0
    waiters: 0
    orphaned_locks: 0
    values: 0
    value_bytes: 0
    rules: 2
    memory_bytes: 0
    requests_per_second: 0
    quota:
      principal: ops
      sessions: 1000
      requests: 500
      priority_below: 100
sessions_in_jeopardy: 1
read_info:
  node: ""
  position: "0.0"
  linearizable: true
  staleness_ns: 0
  now_ns: 100000000000
