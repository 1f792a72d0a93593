// Package cmdline extends cobra for all three binaries: usage errors with spelling suggestions,
// durations in days and weeks, and man pages.
package cmdline
