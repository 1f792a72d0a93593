// Package sigignore makes signals that the caller ignores stay ignored. Go's runtime does that for SIGHUP and SIGINT
// alone, and installs handlers for the others before any Go code runs. So a constructor in C reads the dispositions first.
// Programs that are built without cgo lack it, and handle those signals.
package sigignore
