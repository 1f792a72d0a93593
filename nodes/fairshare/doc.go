// Package fairshare divides a node's resources among its clients. It decides how much a principal may use, so that no
// principal can take what the others need.
package fairshare
