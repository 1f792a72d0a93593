// Package multiread combines several reads into one result, for commands of different groups. It changes nothing in the cluster.
package multiread
