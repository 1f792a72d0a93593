//go:build unix

package main

import (
	"log/slog"
	"sync"
	"syscall"
)

// reservedFileDescriptors is the number of file descriptors reserved for the Raft log, snapshots, audit
// log, admin server and peer connections. It is capped at half of the process limit.
const reservedFileDescriptors = 1024

// tcpConnectionLimit derives a listener's connection limit, at most maxConns, from the open file limit.
// It also returns a function that logs a one-time warning when the limit is reached.
//
// If Redis is enabled, the two listeners each get half, so that Redis clients cannot lock out peers and
// operators.
func tcpConnectionLimit(maxConns int, withRedis bool, logger *slog.Logger) (connLimit int, warn func()) {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil { // Go raises the soft limit at startup
		maxConns = min(maxConns, int(min(limit.Cur-min(limit.Cur/2, reservedFileDescriptors), 1<<30)))
	}
	if withRedis {
		maxConns /= 2
	}
	return maxConns, sync.OnceFunc(func() {
		logger.Warn("rejecting TCP connections because file descriptors are running low; raise the open file limit (LimitNOFILE "+
			"in systemd) or check for a client leaking connections", "limit", limit.Cur, "connections", maxConns, "from_one_host", maxConns/2)
	})
}
