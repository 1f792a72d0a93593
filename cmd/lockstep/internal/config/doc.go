// Package config has the command "lockstep config", which shows and edits the client configuration. It never connects to a cluster.
package config
