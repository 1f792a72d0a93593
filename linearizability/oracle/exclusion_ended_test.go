package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// convertUnnoticed commits a conversion whose response never reaches the client.
func (tc *testClient) convertUnnoticed(g history.Grant, mode history.Mode) history.Grant {
	tc.t.Helper()
	r := tc.commit(tc.withHeader(history.Command{Kind: history.CommandConvert, Owner: g.Owner, Path: g.Path, Token: g.Token, Mode: mode}))[0]
	require.Equal(tc.t, history.ResultGranted, r.Kind)
	return r.Grant
}

func (b *historyBuilder) forceRelease(g history.Grant) {
	b.record(history.Entry{Changes: []history.Change{
		{Kind: history.ChangeGrantEnded, Reason: history.EndBroken, Session: g.Session, Owner: g.Owner, Token: g.Token, Path: g.Path},
	}})
}

func TestTokensFromBeforeAConversionEndWithTheGrant(t *testing.T) {
	var first, upgraded history.Grant
	setUp := func(p *testClient) {
		first = p.acquire(1, "/p", history.Shared)
		upgraded = p.convertUnnoticed(first, history.Exclusive)
	}
	const expired = "token 1 valid although the grant has ended: session-expired"
	checkScenarios(t, oracle.Exclusion, setUp, []oracleScenario{
		{"use before the expiry", "", func(p *testClient) {
			p.recordValidity(first, true)
			p.writeToResource(first, true)
			p.expireSession(p)
			p.recordValidity(first, false)
		}},
		{"check after the expiry", expired, func(p *testClient) { p.expireSession(p); p.recordValidity(first, true) }},
		{"write after the expiry", expired, func(p *testClient) { p.expireSession(p); p.writeToResource(first, true) }},
		{"two conversions", expired, func(p *testClient) {
			p.convertUnnoticed(upgraded, history.Shared)
			p.expireSession(p)
			p.recordValidity(first, true)
		}},
		{"check after the release", "has ended: released", func(p *testClient) { p.release(upgraded); p.recordValidity(first, true) }},
		{"new grant after the release", "", func(p *testClient) { p.release(upgraded); p.acquire(1, "/p", history.Shared) }},
		{"check just after a forced release", "", func(p *testClient) { p.forceRelease(upgraded); p.recordValidity(first, true) }},
	})
}

func TestForceReleaseLimitsWrites(t *testing.T) {
	var grant history.Grant
	writeAfter := func(delay time.Duration, isValid bool) func(*testClient) {
		return func(p *testClient) {
			p.forceRelease(grant)
			p.advanceTime(delay)
			p.record(history.ResourceWrite{
				Client: p.name, Session: grant.Session, Owner: grant.Owner, Path: grant.Path, Mode: grant.Mode, Token: grant.Token,
				GrantValid: isValid,
			})
		}
	}
	t.Run("session", func(t *testing.T) {
		checkScenarios(t, oracle.Exclusion, func(p *testClient) { grant = p.acquire(1, "/p", history.Exclusive) }, []oracleScenario{
			{"one TTL on a slow clock", "", writeAfter(ttl+ttl/100-time.Millisecond, true)},
			{"more than one TTL", "after a forced release", writeAfter(ttl+ttl/50, true)},
			{"only fencing is expected to help", "", writeAfter(2*ttl, false)},
		})
	})
	t.Run("lease", func(t *testing.T) {
		setUp := func(p *testClient) {
			p.acquire(1, "/other", history.Exclusive) // keeps the history from being vacuous
			grant = p.acquireLease("a", ttl)
		}
		checkScenarios(t, oracle.Exclusion, setUp, []oracleScenario{
			{"within the lease", "", writeAfter(ttl-ttl/50, true)},
			{"after the lease", "after its lease may have expired", writeAfter(ttl, true)},
			{"only fencing is expected to help", "", writeAfter(2*ttl, false)},
		})
	})
}
