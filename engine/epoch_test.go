package engine

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine/authz"
)

func restoreIntoEpoch(t require.TestingT, e *Engine, epoch uint64) *Engine {
	view, err := e.StartEpoch(epoch, time.Minute, time.Unix(int64(epoch), 0))
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&b))
	next, err := Restore(&b, Config{Epoch: epoch}) // checks all invariants
	require.NoError(t, err)
	return next
}

// Renew always produces a valid state with no waiters. Once the old sessions expire, every grant
// fences out all tokens from earlier epochs.
func TestProp_NewEpochIsValidAndFencesOldTokens(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newLogGenerator(smallLimits())
		e := replayLog(w.generateLog(t, 1+randomInt(t, 60, "entries"), 3), w.limits)
		var kept []Grant
		values := e.Counts().Values
		for l := range e.View().Locks("/", "") {
			kept = append(kept, l.Holders...)
		}
		last := e.LastToken()
		for _, epoch := range []uint64{5, 6} { // a renewed state can be renewed again
			e = restoreIntoEpoch(t, e, epoch)
			assert.Equal(t, epoch, e.Epoch())
			assert.Zero(t, e.Counts().Waiters)
			assert.Equal(t, values, e.Counts().Values)
			assert.EqualValues(t, len(kept), e.Counts().Grants, "grants stay until their sessions expire")
			assert.Greater(t, e.LastToken(), last)
		}
		term := e.appliedTerm + 1
		apply := func(commands ...Command) []Result {
			return e.Apply(Entry{Index: e.appliedIndex + 1, Term: term, Batch: Batch{Time: e.logTime + 1, Commands: commands}}).Results
		}
		apply(&BecomeLeader{Node: "n9", Term: term})
		for s := range e.View().Sessions(0) {
			if s.State != SessionExpired {
				apply(&ExpireSession{Term: term, Session: s.ID})
			}
		}
		for range 1000 {
			apply(&Tick{Term: term})
		}
		require.Zero(t, e.Counts().Sessions)
		opened := apply(&OpenSession{SecretHash: [32]byte{99}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p"})[0].(*Opened)
		for i, path := range []string{"/a", "/b", "/a/b", "/new"} {
			sequence := uint64(i + 1)
			granted, ok := apply(&Acquire{
				Request: Request{Session: opened.Session, Sequence: sequence}, Owner: OwnerID(sequence), Path: path, Mode: Shared,
			})[0].(*Granted)
			if ok {
				assert.GreaterOrEqual(t, granted.Grant.Token, FirstToken(6))
				assert.GreaterOrEqual(t, granted.Grant.Floor, FirstToken(6)-1, "it excludes whatever was granted since the backup")
			}
		}
		require.NoError(t, e.CheckInvariants())
	})
}

func TestOldEpochSessionsCannotResume(t *testing.T) {
	e := New(DefaultConfig(1))
	secret := [32]byte{7}
	e.Apply(Entry{Index: 1, Term: 1, Batch: Batch{Time: 1, Commands: []Command{
		&OpenSession{SecretHash: secret, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p"},
		&Acquire{Request: Request{Session: 1, Sequence: 1}, Owner: 1, Path: "/a", Mode: Exclusive},
		&Unresponsive{Term: 1, Session: 1, HeartbeatAge: 9 * time.Second},
	}}})
	next := restoreIntoEpoch(t, e, 2)
	s, found := next.Session(1)
	require.True(t, found)
	assert.Zero(t, s.Unresponsive, "the client may have sent heartbeats since")
	assert.Equal(t, SessionAlive, s.State)
	assert.NotEqual(t, secret, s.SecretHash, "the old secret must not bind the session")
	retry := &OpenSession{SecretHash: secret, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p"}
	result := next.Apply(Entry{Index: 2, Term: 1, Batch: Batch{Commands: []Command{retry}}}).Results[0]
	assert.NotEqual(t, s.ID, result.(*Opened).Session)
}

func TestEpochsAreMonotonic(t *testing.T) {
	for name, epoch := range map[string]uint64{"the same": 7, "an earlier one": 6, "beyond the last": MaxEpoch + 1} {
		t.Run(name, func(t *testing.T) {
			_, err := newPopulatedEngine(t).StartEpoch(epoch, 0 /* keepLeases */, time.Time{})
			require.ErrorIs(t, err, ErrEpochMismatch)
		})
	}
	e := newPopulatedEngine(t)
	e.lastToken = FirstToken(9)
	_, err := e.StartEpoch(9, 0 /* keepLeases */, time.Time{})
	require.ErrorIs(t, err, ErrEpochMismatch, "it would repeat tokens")
}

func TestNewEpochExtendsTimedGrants(t *testing.T) {
	e := New(DefaultConfig(1))
	e.Apply(Entry{Index: 1, Term: 1, Batch: Batch{Time: 1, Commands: []Command{
		&OpenSession{SecretHash: [32]byte{1}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p"},
		&Acquire{Request: Request{Session: 1, Sequence: 1}, Owner: 1, Path: "/timed", Mode: Exclusive, Hold: time.Hour},
		&AcquireLease{SecretHash: [32]byte{2}, Principal: "p", Path: "/extended", Mode: Exclusive, Hold: time.Second},
		&ExtendLease{SecretHash: [32]byte{2}, Principal: "p", Hold: time.Hour},
	}}})
	e.Apply(Entry{Index: 2, Term: 1, Batch: Batch{Time: LogTime(time.Hour - time.Second), Commands: []Command{
		&AcquireLease{SecretHash: [32]byte{3}, Principal: "p", Path: "/short", Mode: Exclusive, Hold: time.Second},
	}}})
	for _, epoch := range []uint64{2, 3} { // a second restore adds nothing
		e = restoreIntoEpoch(t, e, epoch)
		s, _ := e.Session(1)
		assert.Equal(t, 10*time.Second, s.TTL)
		left := map[string]time.Duration{}
		for l := range e.View().Locks("/", "") {
			left[l.Path] = l.Holders[0].ExpiresAt.Sub(e.Time())
		}
		assert.Equal(t, map[string]time.Duration{"/timed": 10 * time.Second, "/extended": time.Hour, "/short": time.Minute}, left)
	}
}

func TestDetachKeepsRulesButNoCredentialsOrRoutes(t *testing.T) {
	e := New(DefaultConfig(1))
	e.AttachToFederation("production", "a")
	assert.False(t, e.Routes().ServesPath("/x"))
	shop := authz.Rule{Principal: "shop", Path: "/shop", Permissions: authz.Acquire}
	e.acl = &versionedACL{ACL: authz.ACL{
		Rules:     []authz.Rule{{Principal: "operator", Path: "/", Permissions: authz.Read}, shop},
		Revoked:   []authz.Revocation{{Principal: "operator"}},
		Passwords: []authz.Password{{ID: "0123456789ab", Principal: "shop"}},
	}}
	e.DetachForRehearsal("operator")
	assert.Nil(t, e.Routes())
	list, _ := e.ACL()
	assert.Equal(t, authz.ACL{Rules: []authz.Rule{{Principal: "operator", Path: "/", Permissions: authz.Admin}, shop}}, list)
}
