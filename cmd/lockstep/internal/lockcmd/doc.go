// Package lockcmd has the commands that take and release locks, and that read and write their values. It decides what to
// request and how long to wait, and leaves the supervision of a running command to package lockedjob.
package lockcmd
