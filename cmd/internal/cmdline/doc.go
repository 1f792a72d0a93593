// Package cmdline extends cobra for all three binaries. It adds flag groups and footers to the help,
// spelling suggestions to usage errors, durations in days and weeks, decimal integers, and man pages.
package cmdline
