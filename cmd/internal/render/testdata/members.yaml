members:
  - node: n1
    address: "10.0.0.1:7411"
    voter: true
    leader: true
    connected: true
    joining: false
    disk_id: "6b1f"
  - node: n2
    address: "10.0.0.2:7411"
    voter: false
    leader: false
    connected: true
    joining: false
    disk_id: "0c9d"
  - node: n3
    address: "10.0.0.3:7411"
    voter: false
    leader: false
    connected: false
    joining: true
  - node: n4
    address: "10.0.0.4:7411"
    voter: false
    leader: false
    connected: false
    joining: true
    replaces: n1
