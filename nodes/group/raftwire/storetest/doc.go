// Package storetest tests the contract of the stores that raftwire uses. Acknowledged data survives
// a reopening and a crash, the log has no gaps, and a snapshot is either complete or absent. Every
// implementation must pass these tests. The package depends on none of them.
package storetest
