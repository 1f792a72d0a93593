//go:build unix && !linux

package disk

import "golang.org/x/sys/unix"

// availableBytes returns the space that an unprivileged process can use. macOS and FreeBSD count
// blocks in Bsize. On FreeBSD, Bavail is negative once the reserved blocks are in use.
func availableBytes(s *unix.Statfs_t) uint64 { return uint64(max(s.Bavail, 0)) * uint64(s.Bsize) }
