// Package diagnosis says what is wrong with a cluster and what to do, given the status of its nodes. It asks no node and reads no
// clock. Nodes use it for GetCluster, and `lockstep status` for the responses that it has collected itself.
package diagnosis
