// Package trafficlog records the messages between a client and the nodes. It converts the calls of a
// clienthooks.Observer to events of a history, and decides nothing. The conversion of single messages is
// generated from the protocol by tools/generate.
package trafficlog
