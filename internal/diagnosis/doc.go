// Package diagnosis derives a cluster's problems from the status of its nodes. It contacts no node
// and reads no clock. Nodes use it for GetCluster and /may-stop, and `lockstep status` for the
// responses that it has collected itself.
package diagnosis
