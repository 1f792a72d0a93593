// Package relay carries UDP packets and TCP connections between the processes of a cluster. It can cut each direction
// between two processes, or make it slow, narrow, lossy or out of order. Where packets would be lost, it holds the bytes of a
// connection back. It carries nothing for unknown processes and does not inspect what it carries.
package relay
