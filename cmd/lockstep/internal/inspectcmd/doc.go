// Package inspectcmd has the commands that show locks, sessions and their history.
package inspectcmd
