// Package logtime implements the arithmetic of time: which TTL and grace period fit together, and
// when a deadline passes. It reads no clock.
package logtime
