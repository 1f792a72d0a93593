package engine

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
)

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
