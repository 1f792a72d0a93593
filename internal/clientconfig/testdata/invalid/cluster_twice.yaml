default: a
clusters:
  a:
    endpoints: [h:1, "[::1]:2"]
    ca: ca.pem
    cert: cert.pem
    key: key.pem
  1: {endpoints: ["h:1"], ca: x, cert: y, key: z}
  "1": {endpoints: ["h:1"], ca: x, cert: y, key: z}
