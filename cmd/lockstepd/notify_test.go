//go:build unix

package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// fakeNode simulates a node that starts, waits for a leader, and then serves requests.
type fakeNode struct {
	healthy, ready   atomic.Bool
	healthCheckCount atomic.Int64
}

func (n *fakeNode) CheckLiveness() error {
	n.healthCheckCount.Add(1)
	return errorUnless(n.healthy.Load(), "nodes: not running")
}

func (n *fakeNode) CheckReadiness() error {
	if !n.healthy.Load() {
		return errors.New("nodes: not running")
	}
	return errorUnless(n.ready.Load(), "nodes: no leader is known")
}

func errorUnless(ok bool, problem string) error {
	if ok {
		return nil
	}
	return errors.New(problem)
}

func TestNotifySystemd(t *testing.T) {
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "notify"), Net: "unixgram"})
	require.NoError(t, err)
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	next := func() string {
		message := make([]byte, 1<<10)
		require.NoError(t, socket.SetReadDeadline(time.Now().Add(30*time.Second)))
		n, err := socket.Read(message)
		require.NoError(t, err)
		return string(message[:n])
	}
	// nextStatus returns the next message, skipping watchdog pings.
	nextStatus := func() string {
		for {
			if m := next(); m != "WATCHDOG=1" {
				return m
			}
		}
	}
	node := new(fakeNode)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		notifySystemd(ctx, node, time.Millisecond, slog.New(slog.DiscardHandler))
	}()
	require.Eventually(t, func() bool { return node.healthCheckCount.Load() > 1 }, 30*time.Second, time.Millisecond)
	node.healthy.Store(true)
	assert.Equal(t, "WATCHDOG=1\nREADY=1\nSTATUS=Running, but cannot serve clients: no leader is known", next(),
		"a node that does not run reports nothing")
	assert.Equal(t, "WATCHDOG=1", next())
	node.ready.Store(true)
	assert.Equal(t, "WATCHDOG=1\nREADY=1\nSTATUS=Serving clients", nextStatus())
	stop()
	assert.Equal(t, "STOPPING=1\nSTATUS=Stopping", nextStatus())
	<-done
}

// scriptedNode is a healthy node that calls a function before each report.
type scriptedNode func()

func (n scriptedNode) CheckLiveness() error { n(); return nil }
func (scriptedNode) CheckReadiness() error  { return nil }

// The socket is missing at first, as it can be while systemd restarts itself.
func TestNotifySystemdRetriesAfterFailure(t *testing.T) {
	address := &net.UnixAddr{Name: filepath.Join(t.TempDir(), "notify"), Net: "unixgram"}
	t.Setenv("NOTIFY_SOCKET", address.Name)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var socket *net.UnixConn
	var log strings.Builder
	reports := 0
	notifySystemd(ctx, scriptedNode(func() {
		reports++
		if reports == 4 {
			var err error
			socket, err = net.ListenUnixgram("unixgram", address)
			require.NoError(t, err)
			stop()
		}
	}), time.Millisecond, slog.New(slog.NewTextHandler(&log, nil)))

	require.NotNil(t, socket, "the watchdog is no longer reset")
	defer socket.Close()
	message := make([]byte, 1<<10)
	n, err := socket.Read(message)
	require.NoError(t, err)
	assert.Equal(t, "WATCHDOG=1\nREADY=1\nSTATUS=Serving clients", string(message[:n]))
	assert.Equal(t, 1, strings.Count(log.String(), "failed to notify systemd"))
}

// Without systemd, notifySystemd returns immediately.
func TestNotifyWithoutSupervisor(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	node := new(fakeNode)
	node.healthy.Store(true)
	notifySystemd(t.Context(), node, time.Hour, slog.New(slog.DiscardHandler))
}
