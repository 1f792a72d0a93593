// Package clienttest connects clients to real nodes within one process, for tests and examples of
// packages built on package client.
package clienttest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/client"
	"lockstep/nodes/nodestest"
)

// Cluster is a cluster of nodes with Raft on an in-memory network. Within synctest its time is
// virtual.
type Cluster struct {
	*nodestest.Cluster
	// clients is the last seed of a client. The clusters of a Federation share it.
	clients *atomic.Uint64
}

// Start starts a cluster that stops at the end of the test.
func Start(tb testing.TB, cfg nodestest.Config) *Cluster {
	tb.Helper()
	return &Cluster{Cluster: nodestest.Start(tb, cfg), clients: new(atomic.Uint64)}
}

// Connect starts a client on a new host and also returns the host's name. The client is closed at
// the end of the test.
func (c *Cluster) Connect(tb testing.TB) (*client.Client, string) {
	tb.Helper()
	return c.ConnectAs(tb, "operator")
}

// ConnectAs is like Connect, for another principal.
func (c *Cluster) ConnectAs(tb testing.TB, principal string) (*client.Client, string) {
	tb.Helper()
	network, host := c.Client(principal)
	cl, err := client.New(context.Background(), client.DefaultConfig(c.Addresses()...), client.Deps{
		Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(7, c.clients.Add(1))),
	})
	if err != nil {
		tb.Fatalf("connecting: %v", err)
	}
	tb.Cleanup(func() {
		_ = cl.Close()                       // never fails
		<-c.Clocks().Mono.After(time.Second) // until all nodes have noticed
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

// Outside replaces testing.TB in examples, which have none. Failures panic, and nothing is cleaned
// up.
type Outside struct{ testing.TB }

// Helper implements testing.TB, like the other methods.
func (Outside) Helper() {}

// Cleanup ignores the function.
func (Outside) Cleanup(func()) {}

// Errorf panics.
func (Outside) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// Fatalf panics.
func (Outside) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// FailNow panics.
func (Outside) FailNow() { panic("failed") }
