package engine

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
)

// Removing many unauthorized waiters takes several entries. None of them may be granted in the meantime.
func TestPermissionRecheckSpansEntries(t *testing.T) {
	e := New(DefaultConfig(1))
	e.workLimits.workUnits = 64
	sequence := map[SessionID]uint64{}
	header := func(id SessionID) Request {
		sequence[id]++
		return Request{Session: id, Sequence: sequence[id], AckedThrough: sequence[id] - 1}
	}
	apply := func(c Command) ApplyResult {
		out := e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: e.Time() + 1, Commands: []Command{c}}})
		require.NotEqual(t, "invalid", summarizeResult(out.Results[0]), "%v", out.Results[0])
		require.NoError(t, e.CheckInvariants())
		return out
	}
	apply(&BecomeLeader{Node: "n1", Term: 1})
	for i, principal := range []string{"ops", "a"} {
		apply(&OpenSession{SecretHash: [32]byte{byte(i + 1)}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: principal})
	}
	held := apply(&Acquire{Request: header(1), Owner: 1, Path: "/x", Mode: Exclusive}).Results[0].(*Granted).Grant
	for i := range OwnerID(100) {
		apply(&Acquire{Request: header(2), Owner: i + 1, Path: "/x", Mode: Shared, Wait: WaitForever})
	}
	ended := 0
	count := func(out ApplyResult) {
		for _, ev := range out.Events {
			require.NotEqual(t, EventGranted, ev.Kind, "%v", ev)
			if ev.Reason == EndForbidden {
				ended++
			}
		}
	}
	operators := authz.ACL{Rules: []authz.Rule{{Principal: "ops", Path: "/", Permissions: authz.Admin}}}
	count(apply(&SetACL{Request: header(1), ACL: operators}))
	require.Less(t, ended, 100)
	require.Positive(t, ended)
	count(apply(&Release{Request: header(1), Owner: 1, Path: "/x", Token: held.Token}))
	for due, exists := e.NextDeadline(); exists && due <= e.Time(); due, exists = e.NextDeadline() {
		count(apply(&Tick{Term: 1}))
	}
	require.Equal(t, 100, ended)
}

func TestNodeCertificatesCanBeRevoked(t *testing.T) {
	e := New(DefaultConfig(1))
	apply := func(c Command) Result {
		return e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: e.Time() + 1, Commands: []Command{c}}}).Results[0]
	}
	apply(&BecomeLeader{Node: "n1", Term: 1})
	apply(&OpenSession{SecretHash: [32]byte{1}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "ops"})
	require.IsType(t, &Done{}, apply(&SetACL{
		Request: Request{Session: 1, Sequence: 1},
		ACL:     authz.ACL{Revoked: []authz.Revocation{{Principal: "node/n2", IssuedBefore: 7}}},
	}))
}

// Go 1.27 knows U+A7CB, the capital of U+0264, but Go 1.26 does not. Replicas must agree whichever built them.
func TestACLChangesIgnoreNewUnicodeCharacters(t *testing.T) {
	const upper, lower = "\ua7cb.example", "\u0264.example"
	tr := newEngineFixture(t, nil)
	session := tr.openSessionAs(upper)
	cachedDetail := func(list authz.ACL) string {
		_, version := tr.ACL()
		result := tr.apply(&SetACL{Request: tr.nextHeader(session), Version: version, ACL: list})
		require.IsType(t, &Rejected{}, result)
		return result.(*Rejected).Detail
	}
	require.Contains(t, cachedDetail(authz.ACL{Rules: []authz.Rule{{Principal: "ops", Path: "/", Permissions: authz.Admin}}}),
		`you ("\ua7cb.example") would lose`)

	revocation := authz.Revocation{Principal: upper, IssuedBefore: 7}
	tr.revokeCredentials(revocation)
	require.Contains(t, cachedDetail(authz.ACL{Passwords: []authz.Password{{ID: "0123456789ab", Principal: upper, Hash: [32]byte{1}}}}),
		`the revocation of "\ua7cb.example"`)
	require.False(t, revocation.MatchesPrincipal(lower))
}

// revokeCredentials adds revocations to an ACL without rules.
func (f *engineFixture) revokeCredentials(revoked ...authz.Revocation) {
	f.Helper()
	_, version := f.ACL()
	f.requireAccepted(f.apply(&SetACL{Request: f.nextHeader(1), Version: version, ACL: authz.ACL{Revoked: revoked}}))
}

func TestRevokingAPrincipalEndsItsQueuedRequests(t *testing.T) {
	tr := newEngineFixture(t, nil)
	ann, bob := tr.openSessionAs("ann"), tr.openSessionAs("bob")
	acquire := func(s SessionID, owner OwnerID, m Mode, and ...LockRequest) Result {
		return tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: owner, Path: "/x", Mode: m, AdditionalLocks: and, Wait: WaitForever})
	}
	acquire(bob, 1, Shared)
	token := acquire(ann, 1, Shared).(*Granted).Grant.Token
	tr.apply(&Convert{Request: tr.nextHeader(ann), Owner: 1, Path: "/x", Token: token, Mode: Exclusive, Wait: WaitForever})
	acquire(ann, 2, Exclusive)
	acquire(ann, 3, Exclusive, LockRequest{Path: "/y", Mode: Exclusive})
	lease := newLeaseCommand(1, "/x")
	lease.Principal = "ann"
	tr.apply(lease)
	acquire(bob, 2, Exclusive)

	tr.revokeCredentials(authz.Revocation{Principal: "ann", Serial: "a1"})
	require.EqualValues(t, 4, tr.UsageOf("ann").Waiters, "the requests may belong to another certificate")

	byName := authz.Revocation{Principal: "an*", IssuedBefore: 7}
	tr.revokeCredentials(byName)
	require.Zero(t, tr.UsageOf("ann").Waiters)
	require.EqualValues(t, 1, tr.UsageOf("ann").Grants, "the holder may still be running")
	require.EqualValues(t, 1, tr.UsageOf("bob").Waiters)

	acquire(ann, 2, Exclusive)
	tr.revokeCredentials(byName)
	require.EqualValues(t, 1, tr.UsageOf("ann").Waiters, "a known revocation does not affect newer credentials")
}

func TestRevokedWaitersAreNotGrantedBeforeTheirRemoval(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.WorkPerEntry = 16 })
	ann := tr.openSessionAs("ann")
	token := tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/x", Mode: Exclusive}).(*Granted).Grant.Token
	enqueue := func(owner OwnerID) {
		tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(ann), Owner: owner, Path: "/x", Mode: Shared, Wait: WaitForever}))
	}
	for owner := range OwnerID(100) {
		enqueue(owner + 1)
	}
	tr.revokeCredentials(authz.Revocation{Principal: "ann", IssuedBefore: 7})
	enqueue(101)

	// Neither another ACL change nor a restart may interrupt the removal.
	tr.revokeCredentials()
	var snapshot bytes.Buffer
	require.NoError(t, tr.View().WriteSnapshot(&snapshot))
	var err error
	tr.Engine, err = Restore(&snapshot, Config{Limits: tr.limits})
	require.NoError(t, err)
	require.Greater(t, tr.UsageOf("ann").Waiters, uint32(50))

	tr.requireAccepted(tr.apply(&Release{Request: tr.nextHeader(1), Owner: 1, Path: "/x", Token: token}))
	for range 100 {
		tr.apply(&Tick{Term: 1})
	}
	require.Zero(t, tr.UsageOf("ann").Waiters)
	require.EqualValues(t, 1, tr.UsageOf("ann").Grants, "only the request that followed the revocation is granted")
	require.Empty(t, tr.acl.revokedWaiters)
}

// Each command is round-tripped through the codec and then retried on an engine restored from a snapshot.
func TestSetACLChangesOnlyListedPasswords(t *testing.T) {
	e, sequence := newEngineWithACL(t), uint64(20)
	change := func(changes ...authz.Password) Result {
		list, version := e.ACL()
		list.Passwords = changes
		sequence++
		batch, err := DecodeBatch(AppendBatch(nil, Batch{Time: e.Time(), Commands: []Command{
			&SetACL{Request: Request{Session: 2, Sequence: sequence}, ACL: list, Version: version},
		}}))
		require.NoError(t, err)
		first, digest := e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: batch}).Results[0], e.Digest()
		e, err = Restore(bytes.NewReader(encodeSnapshot(t, e)), Config{})
		require.NoError(t, err)
		require.Equal(t, digest, e.Digest())
		require.Equal(t, first, e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: batch}).Results[0])
		return first
	}
	a := authz.Password{ID: "aaaaaaaaaaaa", Hash: [32]byte{1}, Principal: "u", Note: "n", Issued: 5, Expires: 9, Networks: []string{"::/0"}}
	b := authz.Password{ID: "bbbbbbbbbbbb", Hash: [32]byte{2}, Principal: "u"}
	change(b)
	change(a)
	require.IsType(t, new(Done), change())
	require.Equal(t, []authz.Password{a, b}, e.acl.Passwords)
	own, _ := e.View().FilterFor("u").ACL()
	require.Empty(t, own.Passwords)
	require.Contains(t, change(authz.Password{ID: b.ID, Hash: a.Hash, Principal: "u"}).(*Rejected).Detail, "already")

	earlier, limited := e.acl.Passwords, a
	limited.Expires, limited.Networks = 7, nil
	change(authz.Password{ID: a.ID, Expires: 7}, authz.Password{ID: b.ID, Revoke: true})
	require.Contains(t, change(authz.Password{ID: b.ID}).(*Rejected).Detail, "not found")
	require.Contains(t, change(b).(*Rejected).Detail, "permanently revoked")
	require.Equal(t, []authz.Password{limited}, e.acl.Passwords)
	require.Equal(t, []authz.Password{a, b}, earlier, "others may still read the earlier list")
}

func TestFullRevocationListFitsASnapshotAndStillRevokes(t *testing.T) {
	name := func(i int) string { return fmt.Sprintf("%0*d", MaxPrincipalBytes, i) }
	list := authz.ACL{Passwords: []authz.Password{{ID: "0123456789ab", Principal: "ci"}}}
	label := name(0)
	for i := range authz.MaxRevokedIDs - 1 {
		list.Revoked = append(list.Revoked, authz.Revocation{Principal: label, Serial: fmt.Sprintf("1%039x", i)})
	}
	for i := range authz.MaxRevokedNames {
		list.Revoked = append(list.Revoked, authz.Revocation{Principal: name(i + 1), IssuedBefore: 1 << 40})
	}
	const rulesQuotasAndPasswords = 6 << 20
	cutoffs := (&state{lastWaiterID: 1 << 63}).updatedRevokedWaiters(list.Revoked)
	require.Less(t, len(appendACL(nil, &versionedACL{ACL: list, revokedWaiters: cutoffs})), maxRecordBytes-rulesQuotasAndPasswords)
	for r, fits := range map[authz.Revocation]bool{
		{Serial: "a1"}:                              false,
		{Principal: "ann", IssuedBefore: 1}:         false,
		{Principal: name(1), IssuedBefore: 1 << 41}: true,
		{Principal: "ci", Password: "0123456789ab"}: true,
		{Principal: "*", IssuedBefore: 1}:           true,
	} {
		_, err := list.WithChange(&authz.ACL{Revoked: []authz.Revocation{r}})
		require.Equal(t, fits, err == nil, "%+v: %v", r, err)
	}
}
