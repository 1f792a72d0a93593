// Package members decides which processes belong to a group. It has nothing to do with the nodes of the cluster.
//
// A member holds the lock GROUP/NAME, with a value that ends with the grant. Joins and orderly leaves pass the lock GROUP/.gate in
// shared mode, and Freeze takes that lock exclusively. Nothing can hold up a death.
package members
