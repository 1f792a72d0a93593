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

// newKeysCommand returns the nth ChangeKeys command. Its secret differs from all secrets that
// newLeaseCommand generates.
func newKeysCommand(n int, keys ...KeyChange) *ChangeKeys {
	c := &ChangeKeys{SecretHash: testHash(n), Principal: "p", Keys: keys}
	c.SecretHash[30] = 1
	return c
}

// newKeyChange returns a change that expects the current state of a key.
func newKeyChange(e *Engine, path string, action KeyAction, hold time.Duration) KeyChange {
	state, _ := e.findKey(path)
	return KeyChange{
		Path: path, ExpectedToken: state.Token, ExpectedExpiry: state.ExpiresAt, ExpectedBlocked: state.Blocked, Action: action, Hold: hold,
	}
}

// newKeyPuts returns changes that create n keys with a one-minute TTL.
func newKeyPuts(prefix string, n int) (keys []KeyChange) {
	for i := range n {
		keys = append(keys, KeyChange{Path: fmt.Sprintf("%s/%02d", prefix, i), Action: KeyPut, Data: "v", Hold: time.Minute})
	}
	return keys
}

// keyCommands returns commands that create a key with a TTL and a key with no TTL or value. They leave
// receipts for both applied and unapplied changes. first is the next token that the engine will issue.
func keyCommands(first Token) []Command {
	return []Command{
		newKeysCommand(0, KeyChange{Path: "/k", Action: KeyPut, Data: "\x00\xff"}, KeyChange{Path: "/l", Action: KeyPut}),
		newKeysCommand(1, KeyChange{Path: "/k", Action: KeyPut}),
		newKeysCommand(2,
			KeyChange{Path: "/k", ExpectedToken: first, Action: KeySetExpiry, Hold: MaxKeyTTL},
			KeyChange{Path: "/l", ExpectedToken: first + 1, Action: KeyPut}),
	}
}

func newEngineWithKeys() *Engine {
	e := New(DefaultConfig(1))
	applyAfterDelay(e, 0, &BecomeLeader{Node: "n", Term: 1})
	applyAfterDelay(e, time.Second, keyCommands(1)...)
	return e
}

func TestSnapshotWithKeysIsPinned(t *testing.T) {
	requireGoldenSnapshot(t, "testdata/snapshot_keys", newEngineWithKeys())
}

func TestCorruptKeysAreRejectedOrValid(t *testing.T) {
	checkCorruptedSnapshots(t, newEngineWithKeys(), func(e *Engine) []Command {
		return append(keyCommands(1), newKeysCommand(3, newKeyChange(e, "/k", KeySetExpiry, time.Minute), newKeyChange(e, "/l", KeyDelete, 0)))
	})
}

func TestInvalidKeys(t *testing.T) {
	tr := newEngineFixture(t, nil)
	for _, c := range []struct {
		complaint string
		keys      []KeyChange
	}{
		{"number of keys 0", nil},
		{"number of keys 513", newKeyPuts("/k", MaxKeysPerRequest+1)},
		{"values in one request: 65", newKeyPuts("/k", MaxLocksPerRequest+1)},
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
		{"hold", []KeyChange{{Path: "/a", Action: KeyPut, Hold: MaxKeyTTL + 1}}},
	} {
		tr.requireInvalid(c.complaint, tr.apply(newKeysCommand(0, c.keys...)))
	}
	largest := newKeyPuts(strings.Repeat("/a", 7), MaxLocksPerRequest)
	largest[0].Data, largest[0].Hold = strings.Repeat("v", MaxValueBytes), MaxKeyTTL
	tr.requireKeysChanged(tr.applyAt(time.Duration(MaxLogTime)-time.Hour, newKeysCommand(0, largest...)))
	_, err := Restore(bytes.NewReader(encodeSnapshot(t, tr.Engine)), Config{})
	require.NoError(t, err)
}

func (f *engineFixture) requireKeysChanged(r Result) {
	f.Helper()
	keys, ok := r.(*Keys)
	require.True(f, ok && keys.Changed, "%v", r)
}

// Each command exceeds a limit by one key. It also includes a deletion, which must not be applied.
func TestChangeKeysOverLimitIsAtomic(t *testing.T) {
	rules := []authz.Rule{{Principal: "ops", Path: "/", Permissions: authz.Admin}, {Principal: "p", Path: "/", Permissions: authz.Acquire}}
	for limit, c := range map[string]struct {
		limits func(*Limits)
		list   authz.ACL
		// bytes is the size of each value, and fit is the number of keys that fit within the limit.
		bytes, fit int
	}{
		limitLocks:                       {limits: func(l *Limits) { l.Locks = 5 }, fit: 2},
		limitLocksPerSession:             {limits: func(l *Limits) { l.LocksPerSession = 2 }, fit: 2},
		limitMemory:                      {limits: func(l *Limits) { l.Locks = 32 }, bytes: MaxValueBytes, fit: 3},
		limitMemory + perPrincipalSuffix: {limits: func(l *Limits) { l.Locks = 32 }, list: authz.ACL{Rules: rules}, bytes: MaxValueBytes, fit: 2},
		limitLocks + perPrincipalSuffix:  {limits: func(l *Limits) { l.Locks = 5 }, list: authz.ACL{Rules: rules}, fit: 1},
		"3 locks in use in /k":           {list: authz.ACL{Quotas: []authz.Quota{{Namespace: "/k", Locks: 3}}}, fit: 2},

		"3 locks held or waited for by this principal": {list: authz.ACL{Quotas: []authz.Quota{{Principal: "p", Locks: 3}}}, fit: 2},
	} {
		t.Run(limit, func(t *testing.T) {
			tr := newEngineFixture(t, c.limits)
			tr.requireAccepted(tr.apply(&SetACL{Request: tr.nextHeader(1), ACL: c.list, AllowLockout: true}))
			tr.requireKeysChanged(tr.apply(newKeysCommand(0, newKeyPuts("/a", 1)...)))
			keys := slices.Insert(newKeyPuts("/k", c.fit+1), 0, newKeyChange(tr.Engine, "/a/00", KeyDelete, 0))
			for i := range keys {
				keys[i].Data = strings.Repeat("v", c.bytes)
			}
			rejection := tr.apply(newKeysCommand(1, keys...))
			require.IsType(t, &Rejected{}, rejection)
			assert.Equal(t, limit, rejection.(*Rejected).summary())
			tr.requireKeysChanged(tr.apply(newKeysCommand(2, keys[:len(keys)-1]...))) // succeeds only if no key was changed
		})
	}
}

func TestFullMemoryRejectsOnlyNewKeys(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.Locks = 4 })
	tr.requireKeysChanged(tr.apply(newKeysCommand(0, newKeyPuts("/k", 1)...)))
	for n := range int(tr.limits.MemoryBytes() / requestReceiptBytes) {
		tr.apply(newKeysCommand(100+n, KeyChange{Path: "/k/00"}))
	}
	tr.requireLimitRejection(limitMemory, tr.apply(newKeysCommand(1, newKeyPuts("/l", 1)...)))
	// responding "unchanged" would require a receipt
	tr.requireLimitRejection(limitMemory, tr.apply(newKeysCommand(2, newKeyPuts("/k", 1)...)))

	hold := newKeysCommand(3, newKeyChange(tr.Engine, "/k/00", KeySetExpiry, time.Hour))
	hold.Principal = "without anything"
	tr.requireKeysChanged(tr.apply(hold))
	tr.applyAt(time.Second, hold)
	end := newKeysCommand(4, newKeyChange(tr.Engine, "/k/00", KeyDelete, 0))
	assert.EqualValues(t, time.Hour, end.Keys[0].ExpectedExpiry, "a repetition without a receipt moves nothing")
	tr.requireKeysChanged(tr.apply(end))
	tr.requireKeysChanged(tr.apply(end))
	assert.LessOrEqual(t, tr.memoryBytes, int(tr.limits.MemoryBytes()))
	tr.requireKeysChanged(tr.applyAt(ReceiptRetention, newKeysCommand(1, newKeyPuts("/l", 1)...)))
}

func TestRestoredKeysKeepLongestTTL(t *testing.T) {
	e := New(DefaultConfig(1))
	applyAfterDelay(e, time.Second, keyCommands(1)[0])
	applyAfterDelay(e, 0, newKeysCommand(2, newKeyChange(e, "/k", KeySetExpiry, time.Hour)))
	applyAfterDelay(e, 0, newKeysCommand(3, newKeyChange(e, "/k", KeySetExpiry, time.Minute)))
	applyAfterDelay(e, 59*time.Second)
	e = restoreIntoEpoch(t, e, 2)
	results := applyAfterDelay(e, time.Hour-1,
		newKeysCommand(4, newKeyChange(e, "/k", KeySetExpiry, time.Minute)), newKeysCommand(5, newKeyChange(e, "/k", KeyPut, 0)),
		newKeysCommand(6, newKeyChange(e, "/k", 0, 0), newKeyChange(e, "/l", KeyDelete, 0)))
	assert.Equal(t, `[rejected (lease ended) broken rejected (lease ended) broken changed ["\x00\xff" token=1 until=1h1m0s] [free]]`,
		fmt.Sprint(results))
	next := applyAfterDelay(e, 1, newKeysCommand(7, KeyChange{Path: "/k", Action: KeyPut}))[0]
	assert.Equal(t, FirstToken(2), next.(*Keys).Keys[0].Token)
	require.NoError(t, e.CheckInvariants())
}

// Keys have a zero secret hash, which must not match any lease or session command.
func TestLeaseAndSessionCommandsIgnoreKeys(t *testing.T) {
	e, hash := newEngineWithKeys(), newKeysCommand(0).SecretHash
	for _, r := range applyAfterDelay(e, 0,
		&ReleaseLease{Principal: "p"}, &ReleaseLease{SecretHash: hash, Principal: "p"}, &ExtendLease{SecretHash: hash, Principal: "p"},
		&EndSession{Request{Session: 1, Sequence: 1}}, &ExpireSession{Term: 1, Session: 1},
	) {
		assert.IsType(t, &Rejected{}, r)
	}
}
