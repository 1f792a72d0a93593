// Package inspectcmd has the commands that show locks, sessions and their history. None of them changes the cluster.
package inspectcmd
