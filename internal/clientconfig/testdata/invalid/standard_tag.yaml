clusters:
  a:
    endpoints: [h:1, "[::1]:2"]
    ca: !!binary Y2EucGVt
    cert: cert.pem
    key: key.pem
