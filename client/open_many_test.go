//go:build !race

package client_test

import "testing"

// Concurrent handshakes must not starve each other of CPU. The race detector makes them too slow to
// run this many on one core.
func TestOpenManyClientsConcurrently(t *testing.T) { openConcurrently(t, 500) }
