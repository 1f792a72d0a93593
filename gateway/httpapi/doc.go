// Package httpapi serves the API of a node as JSON, gRPC and gRPC-Web, and decides nothing about locks.
//
// It finds out who a caller is, and translates each request to frames for serve.Handle. All that it keeps is a cache: any node can
// answer a caller's next request. docs/http.md describes the API.
//
// A request passes server.go (origin and size), visit.go (credentials) and methods.go (decoding). Then call.go hands its frames to
// the node, and errors.go translates what went wrong.
package httpapi
