//go:build unix

package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// newShutdownContext returns a context that is canceled on the first SIGINT or SIGTERM, and a channel that is
// closed on the second.
func newShutdownContext(parent context.Context) (ctx context.Context, forceCh <-chan struct{}, release func()) {
	ctx, cancel := context.WithCancel(parent)
	forceCtx, cancelForce := context.WithCancel(context.Background())
	next := cancel
	stop := handleSignals(func() {
		next()
		next = cancelForce
	}, syscall.SIGINT, syscall.SIGTERM)
	return ctx, forceCtx.Done(), func() {
		stop()
		cancel()
	}
}

// handleSignals calls do after each signal, on another goroutine, until stop is called.
func handleSignals(do func(), sigs ...os.Signal) (stop func()) {
	signals := make(chan os.Signal, len(sigs))
	signal.Notify(signals, sigs...)
	go func() {
		for range signals {
			do()
		}
	}()
	return func() {
		signal.Stop(signals)
		close(signals)
	}
}

// reapOrphanProcesses reaps orphaned processes when running as PID 1 in a container, so that they do not
// become zombies. The node starts no subprocesses, so this cannot interfere with another wait call.
func reapOrphanProcesses() (stop func()) {
	if os.Getpid() != 1 {
		return func() {}
	}
	return handleSignals(func() {
		for {
			if pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); pid <= 0 && err != syscall.EINTR {
				return
			}
		}
	}, syscall.SIGCHLD)
}
