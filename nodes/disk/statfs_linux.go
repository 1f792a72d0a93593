package disk

import "golang.org/x/sys/unix"

// availableBytes returns the space that an unprivileged process can use. Linux counts blocks in
// Frsize. Bsize is the preferred I/O size, which can be far larger, for example on virtiofs.
func availableBytes(s *unix.Statfs_t) uint64 { return s.Bavail * uint64(s.Frsize) }
