package client

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/transport"
)

// Clients must give a busy node more time. Otherwise, pings and reconnects from thousands of clients
// slow an overloaded leader until all sessions expire.
func TestBusyNodeGetsLongerPingTimeouts(t *testing.T) {
	l, n := new(clusterLink), &conn{heartbeats: newHeartbeatStream(), pendingCalls: map[uint64]*rpcCall{1: {}}}
	// responseAfter returns the times at which the client pinged the node and declared it dead, or 0 if
	// it never did.
	responseAfter := func(d time.Duration) (pinged, died time.Duration) {
		defer n.failureDetector.recordFrame()
		for at := time.Duration(0); at < d; at += busySweepInterval {
			if dead, _ := l.tickFailureDetector(n, sweepModeBusy, 0); dead && died == 0 {
				died = at
			}
			if n.failureDetector.isPinging() && pinged == 0 {
				pinged = at
			}
		}
		return pinged, died
	}
	for range 2 {
		pinged, died := responseAfter(time.Minute)
		assert.Equal(t, []time.Duration{pingDelay, pingDelay + pingTimeout}, []time.Duration{pinged, died})
		pinged, _ = responseAfter(600 * time.Millisecond)
		assert.Zero(t, pinged)
		_, died = responseAfter(time.Minute)
		assert.Equal(t, pingDelay+pingTimeout+4*maxResponseLag, died)
		for range 12 {
			responseAfter(0)
		}
	}
	responseAfter(time.Minute)
	clear(n.pendingCalls)
	for range 4 * maxResponseLag / busySweepInterval {
		l.tickFailureDetector(n, sweepModeBusy, 0)
	}
	assert.Zero(t, n.failureDetector.responseLag)
}

func TestSearchSkipsDialAfterNodeResponds(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1", "n2").connect(t, "c")
		sleep(time.Second)
		l, n := markSearching(c)
		began := testClock.Now()
		sleep(time.Millisecond)
		c.openSession(t)
		assert.Nil(t, l.findBetterConn(n, nodeSearch{isUnresponsive: true, lastFrameAt: began}))
		for range 10 {
			l.runNodeSearch(n, nodeSearch{isUnresponsive: true, lastFrameAt: began})
		}
		assert.Equal(t, 1, l.otherSearches.searchCount, "false alarms do not add up")
	})
}

func TestPingSendFailureClosesConnection(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1").connect(t, "c")
		sleep(time.Second)
		l, n := markSearching(c)
		full := transport.NewFrameWriter(io.Discard, controlBufferBytes)
		full.Fail(transport.ErrQueueFull)
		l.mu.Lock()
		n.heartbeats.stream = &frameStream{writer: full}
		n.failureDetector.state = detectorPingDue
		n.wakeHeartbeatsLocked()
		l.mu.Unlock()
		synctest.Wait()
		assert.ErrorIs(t, context.Cause(n.ctx), transport.ErrQueueFull)
	})
}
