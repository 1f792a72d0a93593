// Package configcmd has the command "lockstep config", which shows and edits the client configuration. It never connects to a cluster.
package configcmd
