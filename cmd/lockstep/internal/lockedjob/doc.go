// Package lockedjob runs a command for as long as a grant is valid. It tells the command to stop
// before the grant's validity ends, and kills all its processes before the lock can be granted to
// another client. If this process is stopped or killed, package guard kills them.
package lockedjob
