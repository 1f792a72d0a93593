//go:build unix

package main

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// systemdNotifyInterval is how often the node's state is reported to systemd. It is far below any sensible
// WatchdogSec.
const systemdNotifyInterval = time.Second

// healthSource is implemented by *nodes.Node.
type healthSource interface {
	CheckLiveness() error
	CheckReadiness() error
}

// notifySystemd reports the node's state to systemd through $NOTIFY_SOCKET until ctx is canceled. It signals
// readiness as soon as the node is running, even without a quorum, so that starting the first node
// does not block on the others. While the node is healthy, each report also resets the watchdog, so
// reports continue after a failure.
func notifySystemd(ctx context.Context, node healthSource, interval time.Duration, logger *slog.Logger) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	isFailing := false
	send := func(state string) bool {
		_, err := daemon.SdNotify(false, state)
		if err != nil && !isFailing {
			logger.Warn("failed to notify systemd", "reason", err)
		}
		isFailing = err != nil
		return err == nil
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for lastSent := ""; ; {
		if node.CheckLiveness() == nil {
			state, status := daemon.SdNotifyWatchdog, systemdStatusLine(node)
			if status != lastSent {
				state += "\n" + daemon.SdNotifyReady + "\nSTATUS=" + status
			}
			if send(state) {
				lastSent = status
			}
		}
		select {
		case <-ctx.Done():
			send(daemon.SdNotifyStopping + "\nSTATUS=Stopping")
			return
		case <-ticker.C:
		}
	}
}

// systemdStatusLine returns the one-line status shown by `systemctl status`.
func systemdStatusLine(node healthSource) string {
	if err := node.CheckReadiness(); err != nil {
		return "Running, but cannot serve clients: " + strings.TrimPrefix(err.Error(), "nodes: ")
	}
	return "Serving clients"
}
