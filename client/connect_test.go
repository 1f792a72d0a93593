package client_test

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

// heeding is a network on which followers heed the request for the leader.
type heeding struct {
	transport.Network
	cluster *cluster
	// slow is how long a handshake with the leader takes. If cut is set, the leader does not even accept a socket.
	slow time.Duration
	cut  bool
	// detours counts the handshakes with followers.
	detours atomic.Int32
}

func (n *heeding) Dial(ctx context.Context, address string) (transport.Conn, error) {
	request, follows := transport.LeaderRequestOf(ctx), n.cluster.Node(strings.Split(address, ":")[0]).Follows()
	if request != nil {
		request.Delivered.Store(follows || !n.cut)
	}
	switch {
	case follows && request != nil:
		return nil, transport.ErrBusy
	case follows:
		n.detours.Add(1)
	default:
		select {
		case <-mono.After(n.slow):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return n.Network.Dial(ctx, address)
}

func TestNewClientGoesStraightToTheLeader(t *testing.T) {
	for name, want := range map[string]struct {
		slow, within time.Duration
		cut          bool
		detours      int32
	}{
		"quick leader":       {},
		"busy leader":        {slow: time.Second, within: time.Second},
		"frozen leader":      {slow: time.Hour, within: 1500 * time.Millisecond, detours: 1},
		"unreachable leader": {slow: time.Hour, cut: true, within: 300 * time.Millisecond, detours: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := start(t, nodestest.Config{})
				c.Leader()
				for seed := range uint64(6) {
					<-mono.After(time.Second)
					inner, _ := c.Client("operator")
					network, began := &heeding{Network: inner, cluster: c, slow: want.slow, cut: want.cut}, mono.Now()
					cl, err := client.New(t.Context(), client.DefaultConfig(c.Addresses()...), client.Deps{
						Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, seed)),
					})
					require.NoError(t, err)
					assert.Less(t, mono.Since(began), want.within+50*time.Millisecond)
					assert.Equal(t, want.detours, network.detours.Load())
					cl.Close()
				}
			})
		})
	}
}
