package client_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/client/admin"
)

func TestMembershipTimeoutReportsUnknownOutcome(t *testing.T) {
	client.RunWithFake(t, func(t *testing.T, s client.FakeCluster) {
		c := s.Connect(t, "c")
		var asked atomic.Int32
		s.Intercept(func(f *lockstepv1.ClientFrame) bool {
			if f.GetChangeMember() != nil {
				asked.Add(1)
			}
			return asked.Load() > 0
		})
		_, err := admin.New(c).AddMember(t.Context(), "n4", "n4:1")
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.ErrorIs(t, err, client.ErrOutcomeUnknown)
		_, err = admin.New(c).ListMembers(t.Context())
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.NotErrorIs(t, err, client.ErrOutcomeUnknown, "it changes nothing")
		assert.Positive(t, asked.Load())
	})
}

func TestOperatorRevokesAndBreaks(t *testing.T) {
	client.RunWithFake(t, func(t *testing.T, s client.FakeCluster) {
		c := s.Connect(t, "ooo")
		operator := admin.InSession(mustOpenSession(t, c))
		holder := mustOpenSession(t, s.Connect(t, "a"))
		g, err := holder.Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		h, err := holder.Lock("/b").Acquire(t.Context())
		require.NoError(t, err)
		r, err := operator.Revoke(t.Context(), "/a", g.Token())
		require.NoError(t, err)
		assert.False(t, r.Ended)
		assert.NotZero(t, r.RevocationNumber)
		ctx := h.Context()
		require.NoError(t, operator.Break(t.Context(), "/b", h.Token()))
		<-ctx.Done()
		require.ErrorIs(t, context.Cause(ctx), client.ReasonRevoked)
		_, err = operator.Revoke(t.Context(), "/b", h.Token())
		require.ErrorIs(t, err, client.ReasonNotHeld)

		s.Intercept(func(*lockstepv1.ClientFrame) bool { return true })
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = operator.Revoke(ctx, "/b", h.Token())
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.NotErrorIs(t, err, client.ErrOutcomeUnknown, "nothing was asked")
		c.Close()
		_, err = operator.Revoke(t.Context(), "/b", h.Token())
		require.ErrorIs(t, err, client.ErrSessionExpired)
	})
}

func TestInvalidAdminRequestsAreNotSent(t *testing.T) {
	client.RunWithFake(t, func(t *testing.T, s client.FakeCluster) {
		ctx, a := t.Context(), admin.InSession(mustOpenSession(t, s.Connect(t, "c")))
		s.Intercept(func(f *lockstepv1.ClientFrame) bool {
			assert.Fail(t, "a request was sent", "%v", f)
			return true
		})
		defer s.Intercept(nil)
		for _, zero := range []admin.Rule{admin.RulePolicy(0), admin.RuleDeadlocks(0), admin.RuleAgingStep(0), admin.RuleSeed(0)} {
			err := a.SetRules(ctx, "/a", admin.RuleHierarchy(true), zero, admin.RuleHierarchy(true))
			require.ErrorIs(t, err, client.ErrInvalid)
			require.ErrorContains(t, err, "must not be 0")
		}
		for _, bad := range []string{"/caf\xe9", "/" + strings.Repeat("a", 4096)} {
			calls := map[string]error{"set rules": a.SetRules(ctx, bad, admin.RuleSeed(1))}
			calls["set permissions"] = a.SetACL(ctx, admin.ACL{Quotas: []admin.Quota{{Principal: bad}}}, 0, true)
			_, calls["revoke"] = a.Revoke(ctx, bad, 1)
			_, calls["add member"] = a.AddMember(ctx, bad, "n1:1")
			_, calls["history"] = a.History(ctx, admin.HistoryQuery{Principal: bad})
			_, _, calls["list orphans"] = a.ListOrphans(ctx, "/", bad)
			for call, err := range calls {
				require.ErrorIs(t, err, client.ErrInvalid, call)
			}
		}
	})
}
