package engine

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
)

// keysOf returns the nth ChangeKeys command. Its secret differs from all secrets that leaseOf generates.
func keysOf(n int, keys ...KeyChange) *ChangeKeys {
	c := &ChangeKeys{SecretHash: hashOf(n), Principal: "p", Keys: keys}
	c.SecretHash[30] = 1
	return c
}

// changeOf returns a change that expects the current state of a key.
func changeOf(e *Engine, path string, action KeyAction, hold time.Duration) KeyChange {
	state, _ := e.keyAt(path)
	return KeyChange{
		Path: path, ExpectedToken: state.Token, ExpectedExpiry: state.ExpiresAt, ExpectedBlocked: state.Blocked, Action: action, Hold: hold,
	}
}

// putsBelow returns changes that create n keys with a one-minute TTL.
func putsBelow(prefix string, n int) (keys []KeyChange) {
	for i := range n {
		keys = append(keys, KeyChange{Path: fmt.Sprintf("%s/%02d", prefix, i), Action: KeyPut, Data: "v", Hold: time.Minute})
	}
	return keys
}

// keyCommands returns commands that create a key with a TTL and a key with no TTL or value. They leave
// receipts for both applied and unapplied changes. first is the next token that the engine will issue.
func keyCommands(first Token) []Command {
	return []Command{
		keysOf(0, KeyChange{Path: "/k", Action: KeyPut, Data: "\x00\xff"}, KeyChange{Path: "/l", Action: KeyPut}),
		keysOf(1, KeyChange{Path: "/k", Action: KeyPut}),
		keysOf(2,
			KeyChange{Path: "/k", ExpectedToken: first, Action: KeySetExpiry, Hold: MaxKeyHold},
			KeyChange{Path: "/l", ExpectedToken: first + 1, Action: KeyPut}),
	}
}

// withKeys returns an engine that has applied keyCommands.
func withKeys() *Engine {
	e := New(DefaultConfig(1))
	applyAfter(e, 0, &BecomeLeader{Node: "n", Term: 1})
	applyAfter(e, time.Second, keyCommands(1)...)
	return e
}

func TestSnapshotWithKeysIsPinned(t *testing.T) { pinned(t, "testdata/snapshot_keys", withKeys()) }

func TestCorruptKeysAreRejectedOrValid(t *testing.T) {
	rejectedOrSound(t, withKeys(), func(e *Engine) []Command {
		return append(keyCommands(1), keysOf(3, changeOf(e, "/k", KeySetExpiry, time.Minute), changeOf(e, "/l", KeyDelete, 0)))
	})
}

func TestInvalidKeys(t *testing.T) {
	tr := newTrial(t, nil)
	for _, c := range []struct {
		complaint string
		keys      []KeyChange
	}{
		{"number of keys 0", nil},
		{"number of keys 513", putsBelow("/k", MaxKeysAtOnce+1)},
		{"values in one request: 65", putsBelow("/k", MaxLocksAtOnce+1)},
		{"path", []KeyChange{{}}},
		{"ascending order", []KeyChange{{Path: "/b"}, {Path: "/a"}}},
		{"ascending order", []KeyChange{{Path: "/a"}, {Path: "/a"}}},
		{"same number of segments", []KeyChange{{Path: "/a"}, {Path: "/a/b"}}},
		{"9 segments", []KeyChange{{Path: strings.Repeat("/a", 9)}}},
		{"unknown", []KeyChange{{Path: "/a", ExpectedToken: 1, Action: KeyDelete + 1}}},
		{"action is not valid", []KeyChange{{Path: "/a", Action: KeySetExpiry}}},
		{"action is not valid", []KeyChange{{Path: "/a", Action: KeyDelete}}},
		{"action is not valid", []KeyChange{{Path: "/a", Action: KeyPut, ExpectedBlocked: true}}},
		{"4097 bytes", []KeyChange{{Path: "/a", Action: KeyPut, Data: strings.Repeat("v", MaxValueBytes+1)}}},
		{"hold", []KeyChange{{Path: "/a", Action: KeyPut, Hold: MinHold - 1}}},
		{"hold", []KeyChange{{Path: "/a", Action: KeyPut, Hold: MaxKeyHold + 1}}},
	} {
		tr.invalid(c.complaint, tr.do(keysOf(0, c.keys...)))
	}
	largest := putsBelow(strings.Repeat("/a", 7), MaxLocksAtOnce)
	largest[0].Data, largest[0].Hold = strings.Repeat("v", MaxValueBytes), MaxKeyHold
	tr.changed(tr.at(time.Duration(MaxLogTime)-time.Hour, keysOf(0, largest...)))
	_, err := Restore(bytes.NewReader(snapshot(t, tr.Engine)), Config{})
	require.NoError(t, err)
}

func (tr *trial) changed(r Result) {
	tr.Helper()
	keys, is := r.(*Keys)
	require.True(tr, is && keys.Changed, "%v", r)
}

// Each command exceeds a limit by one key. It also includes a deletion, which must not be applied.
func TestKeysBeyondALimitChangeNothing(t *testing.T) {
	rules := []authz.Rule{{Principal: "ops", Path: "/", Permissions: authz.Admin}, {Principal: "p", Path: "/", Permissions: authz.Acquire}}
	for limit, c := range map[string]struct {
		limits func(*Limits)
		list   authz.List
		// bytes is the size of each value, and fit is the number of keys that fit within the limit.
		bytes, fit int
	}{
		limitLocks:                 {limits: func(l *Limits) { l.Locks = 5 }, fit: 2},
		limitHoldings:              {limits: func(l *Limits) { l.LocksPerSession = 2 }, fit: 2},
		limitMemory:                {limits: func(l *Limits) { l.Locks = 32 }, bytes: MaxValueBytes, fit: 3},
		limitMemory + perPrincipal: {limits: func(l *Limits) { l.Locks = 32 }, list: authz.List{Rules: rules}, bytes: MaxValueBytes, fit: 2},
		limitLocks + perPrincipal:  {limits: func(l *Limits) { l.Locks = 5 }, list: authz.List{Rules: rules}, fit: 1},
		"3 locks in use in /k":     {list: authz.List{Quotas: []authz.Quota{{Namespace: "/k", Locks: 3}}}, fit: 2},

		"3 locks held or waited for by this principal": {list: authz.List{Quotas: []authz.Quota{{Principal: "p", Locks: 3}}}, fit: 2},
	} {
		t.Run(limit, func(t *testing.T) {
			tr := newTrial(t, c.limits)
			tr.fine(tr.do(&SetACL{Request: tr.request(1), ACL: c.list, AllowLockout: true}))
			tr.changed(tr.do(keysOf(0, putsBelow("/a", 1)...)))
			keys := slices.Insert(putsBelow("/k", c.fit+1), 0, changeOf(tr.Engine, "/a/00", KeyDelete, 0))
			for i := range keys {
				keys[i].Data = strings.Repeat("v", c.bytes)
			}
			rejection := tr.do(keysOf(1, keys...))
			require.IsType(t, &Rejected{}, rejection)
			assert.Equal(t, limit, rejection.(*Rejected).describe())
			tr.changed(tr.do(keysOf(2, keys[:len(keys)-1]...))) // succeeds only if no key was changed
		})
	}
}

func TestFullMemoryRejectsOnlyNewKeys(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.Locks = 4 })
	tr.changed(tr.do(keysOf(0, putsBelow("/k", 1)...)))
	for n := range int(tr.limits.Memory() / receiptBytes) {
		tr.do(keysOf(100+n, KeyChange{Path: "/k/00"}))
	}
	tr.rejected(limitMemory, tr.do(keysOf(1, putsBelow("/l", 1)...)))
	tr.rejected(limitMemory, tr.do(keysOf(2, putsBelow("/k", 1)...))) // responding "unchanged" would require a receipt

	hold := keysOf(3, changeOf(tr.Engine, "/k/00", KeySetExpiry, time.Hour))
	hold.Principal = "without anything"
	tr.changed(tr.do(hold))
	tr.at(time.Second, hold)
	end := keysOf(4, changeOf(tr.Engine, "/k/00", KeyDelete, 0))
	assert.EqualValues(t, time.Hour, end.Keys[0].ExpectedExpiry, "a repetition without a receipt moves nothing")
	tr.changed(tr.do(end))
	tr.changed(tr.do(end))
	assert.LessOrEqual(t, tr.memory, int(tr.limits.Memory()))
	tr.changed(tr.at(ReceiptsKept, keysOf(1, putsBelow("/l", 1)...)))
}

func TestOldEpochKeysKeptForLongestHold(t *testing.T) {
	e := New(DefaultConfig(1))
	applyAfter(e, time.Second, keyCommands(1)[0])
	applyAfter(e, 0, keysOf(2, changeOf(e, "/k", KeySetExpiry, time.Hour)))
	applyAfter(e, 0, keysOf(3, changeOf(e, "/k", KeySetExpiry, time.Minute)))
	applyAfter(e, 59*time.Second)
	e = renewed(t, e, 2)
	results := applyAfter(e, time.Hour-1,
		keysOf(4, changeOf(e, "/k", KeySetExpiry, time.Minute)), keysOf(5, changeOf(e, "/k", KeyPut, 0)),
		keysOf(6, changeOf(e, "/k", 0, 0), changeOf(e, "/l", KeyDelete, 0)))
	assert.Equal(t, `[rejected (lease ended) broken rejected (lease ended) broken changed ["\x00\xff" token=1 until=1h1m0s] [free]]`,
		fmt.Sprint(results))
	next := applyAfter(e, 1, keysOf(7, KeyChange{Path: "/k", Action: KeyPut}))[0]
	assert.Equal(t, FirstToken(2), next.(*Keys).Keys[0].Token)
	require.NoError(t, e.CheckInvariants())
}

// Keys have a zero secret hash, which must not match any lease or session command.
func TestLeaseAndSessionCommandsIgnoreKeys(t *testing.T) {
	e, hash := withKeys(), keysOf(0).SecretHash
	for _, r := range applyAfter(e, 0,
		&ReleaseLease{Principal: "p"}, &ReleaseLease{SecretHash: hash, Principal: "p"}, &ExtendLease{SecretHash: hash, Principal: "p"},
		&EndSession{Request{Session: 1, Sequence: 1}}, &ExpireSession{Term: 1, Session: 1},
	) {
		assert.IsType(t, &Rejected{}, r)
	}
}
