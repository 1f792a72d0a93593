//go:build unix

package main

import (
	"log/slog"
	"sync"
	"syscall"
)

// reservedDescriptors is how many file descriptors a node keeps for its log, snapshots, audit log, admin HTTP and connections to
// other nodes. If it may open few, it keeps half of them.
const reservedDescriptors = 1024

// spareDescriptors returns how many TCP connections a port can accept, up to most. It also returns a function that warns, once,
// that they were not enough. A Redis port gets half of all, so that its clients cannot keep nodes and operators out.
func spareDescriptors(most int, withRedis bool, logger *slog.Logger) (spare int, warn func()) {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil { // Go has raised it to the hard limit
		most = min(most, int(min(limit.Cur-min(limit.Cur/2, reservedDescriptors), 1<<30)))
	}
	if withRedis {
		most /= 2
	}
	return most, sync.OnceFunc(func() {
		logger.Warn("rejecting TCP connections to keep file descriptors for the log: raise the limit of open files (LimitNOFILE of systemd), "+
			"or look for a host that opens many", "limit", limit.Cur, "connections", most, "from_one_host", most/2)
	})
}
