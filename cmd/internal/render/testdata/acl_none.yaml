rules: []
quotas: []
revoked: []
version: 0
principal: ""
operator: true
