clusters:
  a:
    endpoints: [h:1, "[::1]:2"]
    ca: ca.pem
    cert: cert.pem
    key: key.pem
    only-endpoints: True
