package monitors

import (
	"context"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/sim/leakcheck"
	"lockstep/transport"
)

type idleConn struct {
	transport.Conn
	expiresAt time.Time
}

func (c idleConn) Peer() transport.Peer   { return transport.Peer{ExpiresAt: c.expiresAt} }
func (idleConn) Context() context.Context { return context.Background() }

func TestOneExtraClientTimerIsALeak(t *testing.T) {
	for name, c := range map[string]struct {
		connections, sessions, timers int
		expires                       time.Time
	}{
		"plaintext":             {connections: 1, timers: 3},
		"default session":       {connections: 1, sessions: 1, timers: 4},
		"three TLS connections": {connections: 3, sessions: 1, timers: 11, expires: time.Unix(1, 0)},
		"closed client":         {sessions: 1},
	} {
		t.Run(name, func(t *testing.T) {
			checker := New()
			process := checker.NewTransportMonitor(ProcessEnv{Host: "c1", Clock: clockwork.NewFakeClock()})
			for range c.connections {
				_, err := process.wrapConn(idleConn{expiresAt: c.expires}, nil)
				require.NoError(t, err)
			}
			leakCheck := checker.NewLeakCheck(1 /* nodes */, 0 /* unhealed */, c.connections)
			leakCheck.AllowDefaultSessions(c.sessions)
			isIdle := func(timers int) bool {
				return leakCheck.TakeSample(process, "fields", func() leakcheck.Counts { return leakcheck.Counts{"timers.client": timers} })
			}
			assert.False(t, isIdle(c.timers+1))
			assert.True(t, isIdle(c.timers))
		})
	}
}
