default: a
clusters:
  a:
    endpoints: [h:1, "[::1]:2"]
    ca: ca.pem
    cert: cert.pem
    key: key.pem
  b:
    endpoints: [h:3]
    ca: ca.pem
    cert: cert.pem
    key: key.pem
    server-name: no name
