// Package jobsocket lets a command that runs under a lock send requests to the lockstep process that
// holds the lock, such as to convert or validate the grant. Only processes that can open the socket
// may do so; its directory is accessible only to the same user. The command never needs the
// session's secret.
package jobsocket
