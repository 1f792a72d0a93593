// Package quorum implements quorum checks. A check proves that this node was still leader after a
// request arrived: it asks the voters for their terms and ignores replies to earlier checks.
package quorum
