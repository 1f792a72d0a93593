// Package localcluster sets up a cluster on this machine for `lockstepd dev`, end-to-end tests and chaos
// runs. It chooses ports, issues certificates, and writes node configurations.
//
// It also starts processes in their own process groups. Where the system allows it, no child
// outlives its parent. Restarting a node is up to the caller.
package localcluster
