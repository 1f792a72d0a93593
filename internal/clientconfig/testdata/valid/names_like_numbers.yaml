default: a
clusters:
  a:
    endpoints: [h:1, "[::1]:2"]
    ca: ca.pem
    cert: cert.pem
    key: key.pem
  010: {endpoints: ["h:1"], ca: x, cert: y, key: z}
  10: {endpoints: ["h:1"], ca: x, cert: y, key: z}
  0x10: {endpoints: ["h:1"], ca: x, cert: y, key: z}
  16: {endpoints: ["h:1"], ca: x, cert: y, key: z}
  no: {endpoints: ["h:1"], ca: x, cert: y, key: z}
  false: {endpoints: ["h:1"], ca: x, cert: y, key: z}
