// Package certs issues, parses and verifies a cluster's certificates, and maps them to principals and
// node IDs. It does no file I/O; see package pki for that.
//
// A cluster has one CA, or two during a rotation. The CA issues two kinds of certificates, with
// different key usages so that a client cannot impersonate a node:
//
//   - Node certificates have the common name "node/ID" and allow server and client authentication.
//   - Client certificates have the principal as their common name and only allow client authentication.
//
// Dialers verify the fixed DNS name NodeServerName instead of the address they dialed. Nodes can
// therefore change addresses or run on loopback without new certificates.
//
// External CAs, including intermediates, can be used instead of the built-in one. NamingRules then define
// which of their certificates belong to nodes and clients.
//
// New keys use ECDSA P-256, which is supported by hardware key stores, FIPS profiles and browsers.
// Ed25519 is slightly faster (0.8 ms versus 1.0 ms per mutual handshake in BenchmarkHandshake), but
// that makes little difference for long-lived connections.
package certs
