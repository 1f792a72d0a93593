// Package members tracks which application processes belong to a group, for service discovery.
// It is unrelated to the cluster's own node membership.
//
// A member holds the lock GROUP/NAME, with a value that ends with the grant. Joins and orderly
// leaves acquire the lock GROUP/.gate in shared mode, and [Freeze] acquires it exclusively.
package members
