// Package certs creates and reads the certificates of a cluster. It decides which principal or node
// a certificate names, and whether a CA of the cluster issued it. It works on bytes only. The
// caller stores them.
//
// A cluster has one CA, and two while one replaces the other. A CA issues two kinds of
// certificates. They differ in their permitted usage, so that no client can act as a node:
//
//   - A node's certificate has the common name "node/ID" and is for serving and dialing.
//   - A client's certificate has the principal as common name and is for dialing only.
//
// Nodes are identified by their CA and the kind of their certificate, not by the address that
// was dialed. A node may therefore move, and a cluster can run on loopback. Every node's
// certificate contains the DNS name NodeServerName, which dialers ask for.
//
// An organisation's own CAs may take the place of the cluster's. Their certificates may come with issuing CAs, and
// Naming says which of them are nodes and clients.
//
// New keys are ECDSA on P-256. Ed25519 is slightly faster where both have assembly code:
// BenchmarkHandshake takes 0.8 ms instead of 1.0 ms for a whole mutual handshake over loopback.
// This matters little for long-lived connections, and every hardware key store, FIPS profile and
// browser accepts P-256.
package certs
