// Package launch lays out a cluster on this machine: it chooses ports, issues certificates, and writes
// the configuration of each node. It says how to start a node and how to reach it, and starts nothing.
// `lockstepd dev`, the end-to-end tests and chaos runs all use this layout, and differ in what they do
// when a node ends.
package launch
