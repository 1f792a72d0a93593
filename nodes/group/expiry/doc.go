// Package expiry decides when a session's silence is worth recording and when the session is over.
// It reads no clock, proposes nothing and counts a heartbeat only after a quorum check or a
// committed Alive.
package expiry
