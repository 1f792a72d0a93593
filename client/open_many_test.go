//go:build !race

package client_test

import "testing"

// The handshakes compete for the CPU, and must not keep each other from finishing. Under the race detector, one processor cannot
// always compute both ends of so many before they time out.
func TestOpenManyAtOnce(t *testing.T) { openAtOnce(t, 500) }
