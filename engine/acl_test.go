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
func TestReviewOfPermissionsTakesSeveralEntries(t *testing.T) {
	e := New(DefaultConfig(1))
	e.budgets.moves = 64
	sequence := map[SessionID]uint64{}
	header := func(id SessionID) Request {
		sequence[id]++
		return Request{Session: id, Sequence: sequence[id], AckedThrough: sequence[id] - 1}
	}
	apply := func(c Command) Outcome {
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
	count := func(out Outcome) {
		for _, ev := range out.Events {
			require.NotEqual(t, EventGranted, ev.Kind, "%v", ev)
			if ev.Reason == EndForbidden {
				ended++
			}
		}
	}
	operators := authz.List{Rules: []authz.Rule{{Principal: "ops", Path: "/", Permissions: authz.Admin}}}
	count(apply(&SetACL{Request: header(1), ACL: operators}))
	require.Less(t, ended, 100)
	require.Positive(t, ended)
	count(apply(&Release{Request: header(1), Owner: 1, Path: "/x", Token: held.Token}))
	for due, some := e.NextDue(); some && due <= e.Time(); due, some = e.NextDue() {
		count(apply(&Tick{Term: 1}))
	}
	require.Equal(t, 100, ended)
}

func TestCertificatesOfNodesCanBeRevoked(t *testing.T) {
	e := New(DefaultConfig(1))
	apply := func(c Command) Result {
		return e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: e.Time() + 1, Commands: []Command{c}}}).Results[0]
	}
	apply(&BecomeLeader{Node: "n1", Term: 1})
	apply(&OpenSession{SecretHash: [32]byte{1}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "ops"})
	require.IsType(t, &Done{}, apply(&SetACL{
		Request: Request{Session: 1, Sequence: 1},
		ACL:     authz.List{Revoked: []authz.Revoked{{Principal: "node/n2", IssuedBefore: 7}}},
	}))
}

// revokeCredentials adds revocations to an ACL without rules.
func (tr *trial) revokeCredentials(revoked ...authz.Revoked) {
	tr.Helper()
	_, version := tr.ACL()
	tr.fine(tr.do(&SetACL{Request: tr.request(1), Version: version, ACL: authz.List{Revoked: revoked}}))
}

func TestRevokingAPrincipalEndsItsQueuedRequests(t *testing.T) {
	tr := newTrial(t, nil)
	ann, bob := tr.open("ann"), tr.open("bob")
	acquire := func(s SessionID, owner OwnerID, m Mode, and ...LockRequest) Result {
		return tr.do(&Acquire{Request: tr.request(s), Owner: owner, Path: "/x", Mode: m, AdditionalLocks: and, Wait: WaitForever})
	}
	acquire(bob, 1, Shared)
	token := acquire(ann, 1, Shared).(*Granted).Grant.Token
	tr.do(&Convert{Request: tr.request(ann), Owner: 1, Path: "/x", Token: token, Mode: Exclusive, Wait: WaitForever})
	acquire(ann, 2, Exclusive)
	acquire(ann, 3, Exclusive, LockRequest{Path: "/y", Mode: Exclusive})
	lease := leaseOf(1, "/x")
	lease.Principal = "ann"
	tr.do(lease)
	acquire(bob, 2, Exclusive)

	tr.revokeCredentials(authz.Revoked{Principal: "ann", Serial: "a1"})
	require.EqualValues(t, 4, tr.UsageOf("ann").Waiters, "the requests may belong to another certificate")

	byName := authz.Revoked{Principal: "an*", IssuedBefore: 7}
	tr.revokeCredentials(byName)
	require.Zero(t, tr.UsageOf("ann").Waiters)
	require.EqualValues(t, 1, tr.UsageOf("ann").Grants, "the holder may still be running")
	require.EqualValues(t, 1, tr.UsageOf("bob").Waiters)

	acquire(ann, 2, Exclusive)
	tr.revokeCredentials(byName)
	require.EqualValues(t, 1, tr.UsageOf("ann").Waiters, "a known revocation does not affect newer credentials")
}

func TestRevokedWaitersAreNotGrantedBeforeTheirRemoval(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.WorkPerEntry = 16 })
	ann := tr.open("ann")
	token := tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/x", Mode: Exclusive}).(*Granted).Grant.Token
	enqueue := func(owner OwnerID) {
		tr.fine(tr.do(&Acquire{Request: tr.request(ann), Owner: owner, Path: "/x", Mode: Shared, Wait: WaitForever}))
	}
	for owner := range OwnerID(100) {
		enqueue(owner + 1)
	}
	tr.revokeCredentials(authz.Revoked{Principal: "ann", IssuedBefore: 7})
	enqueue(101)

	// Neither another ACL change nor a restart may interrupt the removal.
	tr.revokeCredentials()
	var snapshot bytes.Buffer
	require.NoError(t, tr.View().WriteSnapshot(&snapshot))
	var err error
	tr.Engine, err = Restore(&snapshot, Config{Limits: tr.limits})
	require.NoError(t, err)
	require.Greater(t, tr.UsageOf("ann").Waiters, uint32(50))

	tr.fine(tr.do(&Release{Request: tr.request(1), Owner: 1, Path: "/x", Token: token}))
	for range 100 {
		tr.do(&Tick{Term: 1})
	}
	require.Zero(t, tr.UsageOf("ann").Waiters)
	require.EqualValues(t, 1, tr.UsageOf("ann").Grants, "only the request that followed the revocation is granted")
	require.Empty(t, tr.acl.cutoffs)
}

// Each command is round-tripped through the codec and then retried on an engine restored from a snapshot.
func TestPasswordsChangeOnlyWhenTheyAreNamed(t *testing.T) {
	e, sequence := governed(t), uint64(20)
	change := func(changes ...authz.Password) Result {
		list, version := e.ACL()
		list.Passwords = changes
		sequence++
		batch, err := DecodeBatch(AppendBatch(nil, Batch{Time: e.Time(), Commands: []Command{
			&SetACL{Request: Request{Session: 2, Sequence: sequence}, ACL: list, Version: version},
		}}))
		require.NoError(t, err)
		first, digest := e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: batch}).Results[0], e.Digest()
		e, err = Restore(bytes.NewReader(snapshot(t, e)), Config{})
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
	own, _ := e.View().For("u").ACL()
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
	list := authz.List{Passwords: []authz.Password{{ID: "0123456789ab", Principal: "ci"}}}
	label := name(0)
	for i := range authz.MaxRevokedIDs - 1 {
		list.Revoked = append(list.Revoked, authz.Revoked{Principal: label, Serial: fmt.Sprintf("1%039x", i)})
	}
	for i := range authz.MaxRevokedNames {
		list.Revoked = append(list.Revoked, authz.Revoked{Principal: name(i + 1), IssuedBefore: 1 << 40})
	}
	const rulesQuotasAndPasswords = 6 << 20
	cutoffs := (&state{lastWaiter: 1 << 63}).cutoffsAfter(list.Revoked)
	require.Less(t, len(appendACL(nil, &acl{List: list, cutoffs: cutoffs})), maxRecordBytes-rulesQuotasAndPasswords)
	for r, fits := range map[authz.Revoked]bool{
		{Serial: "a1"}:                              false,
		{Principal: "ann", IssuedBefore: 1}:         false,
		{Principal: name(1), IssuedBefore: 1 << 41}: true,
		{Principal: "ci", Password: "0123456789ab"}: true,
		{Principal: "*", IssuedBefore: 1}:           true,
	} {
		_, err := list.After(&authz.List{Revoked: []authz.Revoked{r}})
		require.Equal(t, fits, err == nil, "%+v: %v", r, err)
	}
}
