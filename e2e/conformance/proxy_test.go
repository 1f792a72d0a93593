//go:build unix

package conformance

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// openProxiedClient opens a client behind a proxy. The client's session is open and receives events.
func (s *scenario) openProxiedClient(options string) (*harness.Proxy, Client) {
	s.Helper()
	proxy := s.cluster.StartProxy(s.T)
	env := proxy.HTTPEnv
	if s.language.Name == "go" {
		env = proxy.NativeEnv
	}
	c := s.openClient(options, env...)
	c.MustAcquire("lock /connected").Release()
	s.awaitReleased("/connected")
	return proxy, c
}

// maxFaultsPerGrant lets a fault hit the recovery from another one, but keeps a series of them from becoming an outage.
const maxFaultsPerGrant = 2

type churnState struct{ holders, faultsSinceGrant atomic.Int64 }

// The proxy loses requests, responses and events, and delivers some requests after their retries. Meanwhile half of the
// workers cancel their calls. Holders must not overlap, and no grant or waiter may leak.
func TestUnreliableProxy(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		var state churnState
		proxy.SetFilter(func(m *harness.Message) bool {
			if rand.N(10) > 0 || state.faultsSinceGrant.Add(1) > maxFaultsPerGrant {
				return true
			}
			m.DisconnectClient()
			time.Sleep(50 * time.Millisecond)
			return m.IsRequest && rand.N(3) > 0
		})
		var workers sync.WaitGroup
		for worker := range 8 {
			workers.Go(func() {
				s.Run(fmt.Sprint("worker-", worker), func(t *testing.T) {
					defer c.PrintOnFailure(t)
					for step := range 12 {
						s.runChurnStep(c.WithTest(t), step, worker%2 == 1, &state)
					}
				})
			})
		}
		workers.Wait()
		s.awaitReleased("/")
	})
}

// runChurnStep acquires and releases /a. The step number selects the options, and the time until a cancellation.
func (s *scenario) runChurnStep(c Client, step int, shouldCancel bool, state *churnState) {
	request := []string{"lock /a", "lock /a /b"}[step%2]
	if step%3 > 0 {
		request += " hold=600"
	}
	if step%5 == 0 {
		request = "elect /a name=mine" // also writes the value
	}
	call := c.StartCall("%s", request)
	if shouldCancel {
		time.Sleep(time.Duration(step*step) * 2 * time.Millisecond)
		call.StartFollowUpCall("cancel").Expect("ok")
	}
	event := call.NextEvent()
	if shouldCancel && strings.HasPrefix(event, "error Canceled") {
		return
	}
	require.Regexp(c.t, "^held ", event)
	require.EqualValues(c.t, 1, state.holders.Add(1), "overlap: /a has two holders")
	state.faultsSinceGrant.Store(0)
	time.Sleep(2 * time.Millisecond)
	state.holders.Add(-1)
	call.Release()
}
