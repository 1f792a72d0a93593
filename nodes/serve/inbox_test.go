package serve

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

func TestStalledCallerIsDisconnected(t *testing.T) {
	shares, in := fairshare.New(fairshare.DefaultLimits(), neverOperator), newGatewayInbox(transport.Peer{Principal: "p"})
	account := shares.RefAccount("p")
	in.onQueueResize = newResponseBytesTracker(account)
	c := (&Server{logger: slog.New(slog.DiscardHandler)}).newCaller(&clientConn{usageAccount: account}, in)
	events := &lockstepv1.SessionEvents{Events: []*lockstepv1.Event{{Path: strings.Repeat("x", maxUnsentBytes/8)}}}
	for range 9 {
		require.NoError(t, in.Err())
		c.sendFrame(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionEvents{SessionEvents: events}})
	}
	require.ErrorIs(t, in.Err(), ErrCallerClosed)
	require.ErrorIs(t, in.Err(), errSlowReader)
	assert.Greater(t, shares.Usage(fairshare.ResourceResponseBytes).Used, int64(maxUnsentBytes))
	in.discardEvents()
	assert.Zero(t, shares.Usage(fairshare.ResourceResponseBytes).Used)
}

func TestIgnoredEventsUseNoMemory(t *testing.T) {
	shares, in := fairshare.New(fairshare.DefaultLimits(), neverOperator), newGatewayInbox(transport.Peer{Principal: "p"})
	in.onQueueResize = newResponseBytesTracker(shares.RefAccount("p"))
	(&Caller{gatewayInbox: in}).IgnoreEvents()
	require.NoError(t, in.TryEnqueueMessage(&lockstepv1.NodeFrame{Session: 1}))
	assert.Zero(t, shares.Usage(fairshare.ResourceResponseBytes).Used)
}
