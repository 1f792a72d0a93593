// Package clienttest provides in-process clusters for testing code that uses package client.
package clienttest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

// SessionTTL is the TTL of the clients that Connect returns. It is shorter than the default, so that tests
// of an expiry finish sooner.
const SessionTTL = 10 * time.Second

// Cluster is a Raft cluster on an in-memory network. It uses virtual time when run under synctest.
type Cluster struct {
	*nodestest.Cluster
	// clientCount is a counter used to seed each client's random source. It is shared across a Federation.
	clientCount *atomic.Uint64
}

// Start starts a cluster that stops at the end of the test. Unless cfg.SkipInit is set, it waits for
// the first election, whose random duration would otherwise count against the first session's validity.
func Start(tb testing.TB, cfg nodestest.Config) *Cluster {
	tb.Helper()
	c := StartAsync(tb, cfg)
	if !cfg.SkipInit {
		c.AwaitLeader()
	}
	return c
}

// StartAsync is like Start, but does not wait for a leader.
func StartAsync(tb testing.TB, cfg nodestest.Config) *Cluster {
	tb.Helper()
	return &Cluster{Cluster: nodestest.Start(tb, cfg), clientCount: new(atomic.Uint64)}
}

// Connect starts a client on a new host and also returns the host's name. The client is closed at
// the end of the test.
func (c *Cluster) Connect(tb testing.TB) (*client.Client, string) {
	tb.Helper()
	return c.ConnectAs(tb, "operator")
}

// ConnectAs is like Connect, but authenticates as the given principal.
func (c *Cluster) ConnectAs(tb testing.TB, principal string) (*client.Client, string) {
	tb.Helper()
	network, host := c.NewClientHost(principal)
	cfg := clientapi.DefaultConfig(c.Addresses()...)
	cfg.TTL = SessionTTL
	cl, err := clientext.New(context.Background(), cfg, clientapi.Deps{
		Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(7, c.clientCount.Add(1))),
	})
	if err != nil {
		tb.Fatalf("connecting: %v", err)
	}
	tb.Cleanup(func() {
		_ = cl.Close()                       // never fails
		<-c.Clocks().Mono.After(time.Second) // let the nodes notice the disconnect
	})
	return cl, host
}

// Session opens a session on a new client.
func (c *Cluster) Session(tb testing.TB, opts ...client.SessionOption) *client.Session {
	tb.Helper()
	cl, _ := c.Connect(tb)
	s, err := cl.NewSession(context.Background(), opts...)
	if err != nil {
		tb.Fatalf("opening a session: %v", err)
	}
	return s
}

// ExampleTB is a testing.TB for use in examples. It panics on failure and does not run cleanups.
type ExampleTB struct{ testing.TB }

// Helper does nothing.
func (ExampleTB) Helper() {}

// Cleanup ignores the function.
func (ExampleTB) Cleanup(func()) {}

// Errorf panics.
func (ExampleTB) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// Fatalf panics.
func (ExampleTB) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// FailNow panics.
func (ExampleTB) FailNow() { panic("failed") }
