default: a
clusters:
  a:
    endpoints: [h:1, "[::1]:2"]
    ca: ca.pem
    cert: cert.pem
    key: key.pem
  b: {endpoints: ["app_lockstep_1:7411"], ca: x, cert: y, key: z}
