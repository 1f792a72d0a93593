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
read_info:
  node: ""
  position: "0.0"
  linearizable: true
  staleness_ns: 0
