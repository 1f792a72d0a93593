package search

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/inspect/attempts"
)

var hostsByLabel = map[string]string{
	"ann@Desk[17] make build":               "Desk",
	"build-7[2] lock":                       "build-7",
	"curl/8.5 at 10.0.0.7":                  "10.0.0.7",
	"python desk.py, pid 7 on ΟΔΟΣ":         "ΟΔΟΣ",
	"redis 10.0.0.8 ann":                    "10.0.0.8",
	"Terraform of ann@build-9 at 10.0.0.10": "build-9",
	"nightly build":                         "",
	"":                                      "",
}

// fakeLeaderInfo derives its values from the session ID.
type fakeLeaderInfo struct{}

func (fakeLeaderInfo) SinceLastHeartbeat(id engine.SessionID) time.Duration {
	return time.Duration(id%3) * time.Second
}

func (fakeLeaderInfo) ConnectionInfo(id engine.SessionID, _ string) (string, float64) {
	return fmt.Sprintf("192.0.2.%d:1", id), float64(id%4) / 2
}

type engineFixture struct {
	*engine.Engine
	now engine.LogTime
}

func newFixture() *engineFixture {
	b := &engineFixture{Engine: engine.New(engine.DefaultConfig(1)), now: 1}
	b.applyCommand(&engine.BecomeLeader{Node: "n1", Term: 1})
	return b
}

func (f *engineFixture) applyCommand(c engine.Command) engine.Result {
	return f.Apply(engine.Entry{Index: f.Index() + 1, Term: 1, Batch: engine.Batch{Time: f.now, Commands: []engine.Command{c}}}).Results[0]
}

func (f *engineFixture) newSecretHash() [32]byte { return sha256.Sum256(fmt.Append(nil, f.Index())) }

func (f *engineFixture) openSession(principal, label string) {
	f.applyCommand(&engine.OpenSession{
		SecretHash: f.newSecretHash(), TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2,
		Principal: principal, Label: label, Host: hostsByLabel[label],
	})
}

func (f *engineFixture) nextRequest(id engine.SessionID) engine.Request {
	s, _ := f.Session(id)
	return engine.Request{Session: id, Sequence: s.LastSequence + 1, AckedThrough: s.LastSequence}
}

func (f *engineFixture) newSearcher(principal string) *Searcher {
	return &Searcher{View: f.View().FilterFor(principal), ReadTime: f.now, LeaderInfo: fakeLeaderInfo{}, OnRecordScanned: func() {}}
}

func oneOf[T any](t *rapid.T, items ...T) T { return rapid.SampledFrom(items).Draw(t, "choice") }

func generateSearcher(t *rapid.T) *Searcher {
	var labels []string
	for label := range hostsByLabel {
		labels = append(labels, label)
	}
	slices.Sort(labels)
	b, rejected := newFixture(), map[string]attempts.TryLockCounts{}
	for range 4 {
		b.openSession("root", oneOf(t, labels...))
	}
	require.IsType(t, &engine.Done{}, b.applyCommand(&engine.SetACL{Request: b.nextRequest(1), ACL: authz.ACL{Rules: []authz.Rule{
		{Principal: "root", Path: "/", Permissions: authz.Admin | authz.Acquire}, {Principal: "ann", Path: "/a", Permissions: authz.Acquire},
	}}}))
	b.applyCommand(&engine.SetRules{Request: b.nextRequest(1), Path: "/a", Hierarchy: engine.SwitchOn, Policy: engine.PolicyRandom})
	for i := range 40 {
		b.now += engine.LogTime(oneOf(t, 0, 200*time.Millisecond))
		path := oneOf(t, "/a", "/a-b", "/Build") + oneOf(t, "/1", "/2", "/3/Desk", "/3", "/οδος", "/7")
		mode := oneOf(t, engine.Shared, engine.Exclusive)
		rejected[path] = oneOf(t, attempts.TryLockCounts{}, attempts.TryLockCounts{Rejected: 3},
			attempts.TryLockCounts{Rejected: 1, RejectionStreakStart: b.now})
		if id := oneOf[engine.SessionID](t, 0, 0, 0, 1, 2, 3, 4); id != 0 {
			b.applyCommand(&engine.Acquire{
				Request: b.nextRequest(id), Owner: engine.OwnerID(i + 1), Path: path, Mode: mode, Wait: engine.WaitForever,
			})
			continue
		}
		label := oneOf(t, labels...)
		b.applyCommand(&engine.AcquireLease{
			SecretHash: b.newSecretHash(), Principal: oneOf(t, "root", "ann"), Label: label, Host: hostsByLabel[label], Path: path, Mode: mode,
			Wait: engine.WaitForever, Hold: oneOf(t, 4*time.Second, 0, time.Hour),
		})
	}
	s := b.newSearcher(oneOf(t, "root", "ann"))
	s.AttemptsByPath = rejected
	return s
}

func generateSearchText(t *rapid.T) string {
	return oneOf(t, "", "", "", "DESK", "build", "ann", "7", "δος", ".2.3", "/3")
}

func containsFold(text, part string) bool {
	return strings.Contains(strings.ToUpper(text), strings.ToUpper(part))
}

func matchesClientAndHost(s engine.SessionInfo, client, host string) bool {
	address, _ := fakeLeaderInfo{}.ConnectionInfo(s.ID, "")
	return (containsFold(s.Label, client) || containsFold(s.Principal, client)) &&
		(containsFold(hostsByLabel[s.Label], host) || !s.IsLease && containsFold(address, host))
}

// referencePage sorts all matches and returns one page.
func referencePage[T cmp.Ordered](keys map[T][]float64, after T, skip uint32, limit int) ResultPage[T] {
	var all []T
	for item := range keys {
		if item > after {
			all = append(all, item)
		}
	}
	slices.SortFunc(all, func(a, b T) int { return cmp.Or(slices.Compare(keys[a], keys[b]), cmp.Compare(a, b)) })
	all = all[min(int(skip), len(all)):]
	return ResultPage[T]{Items: append([]T(nil), all[:min(limit, len(all))]...), TotalMatches: len(keys), HasMore: len(all) > limit}
}

func referenceLockKeys(s *Searcher, prefix string, m *lockstepv1.LockSearch) map[string][]float64 {
	keys := map[string][]float64{}
	for l := range s.View.Locks(prefix, "") {
		var ids []engine.SessionID
		held, wanted := math.Inf(1), cmp.Or(float64(s.AttemptsByPath[l.Path].RejectionStreakStart), math.Inf(1))
		for _, g := range l.Holders {
			ids, held = append(ids, g.Session), min(held, float64(g.GrantedAt))
		}
		for w := range s.View.Waiters(l.Path, "", 0) {
			if w.Path == l.Path {
				ids, wanted = append(ids, w.Session), min(wanted, float64(w.QueuedAt))
			}
		}
		involved := slices.ContainsFunc(s.View.SessionsByID(ids), func(info engine.SessionInfo) bool {
			return matchesClientAndHost(info, m.GetClient(), m.GetHost()) && (m.GetSession() == 0 || m.GetSession() == uint64(info.ID))
		})
		if involved && containsFold(l.Path, m.GetPath()) {
			keys[l.Path] = [][]float64{
				nil, {-float64(l.Waiters), -float64(s.AttemptsByPath[l.Path].Rejected), held}, {held}, {wanted, held},
			}[m.GetOrder()]
		}
	}
	return keys
}

func TestProp_LockSearchMatchesReference(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := generateSearcher(t)
		for range 20 {
			m := &lockstepv1.LockSearch{
				Path: generateSearchText(t), Client: generateSearchText(t), Host: generateSearchText(t), Session: oneOf[uint64](t, 0, 0, 0, 2, 5),
				Order: oneOf[lockstepv1.LockSearch_Order](t, 0, 1, 2, 3), Skip: oneOf[uint32](t, 0, 1, 4), OmitTotal: oneOf(t, false, true),
			}
			prefix, after, limit := oneOf(t, "/", "/", "/a"), oneOf(t, "", "", "/a/2"), oneOf(t, 1, 3, 100)
			found := s.SearchLocks(prefix, after, m, limit)
			got := ResultPage[string]{TotalMatches: found.TotalMatches, HasMore: found.HasMore}
			for _, l := range found.Items {
				info, _ := l.Info(1)
				got.Items = append(got.Items, info.Path)
			}
			want := referencePage(referenceLockKeys(s, prefix, m), after, m.GetSkip(), limit)
			if m.GetOmitTotal() {
				want.TotalMatches = 0
			}
			require.Equal(t, want, got, "%v", m)
		}
	})
}

func referenceSessionKeys(s *Searcher, request *lockstepv1.ListSessions) map[engine.SessionID][]float64 {
	m, keys := request.GetSearch(), map[engine.SessionID][]float64{}
	for info := range s.View.Sessions(0) {
		group, remaining := 1.0, math.Inf(1)
		if !info.IsLease {
			remaining = (info.TTL - s.LeaderInfo.SinceLastHeartbeat(info.ID)).Seconds()
		} else if end := s.View.LeaseExpiry(info.ID); end != 0 {
			remaining = end.Sub(s.ReadTime).Seconds()
		}
		if remaining <= 1 {
			group = 0
		}
		_, rate := s.LeaderInfo.ConnectionInfo(info.ID, "")
		if matchesClientAndHost(info, m.GetClient(), m.GetHost()) && (group == 0 || !m.GetNearExpiry()) &&
			(!info.IsLease || !request.GetWithoutLeases()) {
			keys[info.ID] = [][]float64{nil, {group, remaining}, {-float64(info.Grants), -float64(info.Waiters)}, {-rate}}[m.GetOrder()]
		}
	}
	return keys
}

func TestProp_SessionSearchMatchesReference(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := generateSearcher(t)
		for range 20 {
			m := &lockstepv1.ListSessions{AfterSession: oneOf[uint64](t, 0, 3), WithoutLeases: oneOf(t, false, false, true)}
			m.Search = &lockstepv1.SessionSearch{
				Client: generateSearchText(t), Host: generateSearchText(t), NearExpiry: oneOf(t, false, false, true),
				Order: oneOf[lockstepv1.SessionSearch_Order](t, 0, 1, 2, 3), Skip: oneOf[uint32](t, 0, 1, 4), OmitTotal: oneOf(t, false, true),
			}
			limit := oneOf(t, 1, 3, 100)
			want := referencePage(referenceSessionKeys(s, m), engine.SessionID(m.GetAfterSession()), m.GetSearch().GetSkip(), limit)
			if m.GetSearch().GetOmitTotal() {
				want.TotalMatches = 0
			}
			require.Equal(t, want, s.SearchSessions(s.View.Sessions(0), m, limit), "%v", m)
		}
	})
}

func TestSearchWithoutTotalScansOnlyItsPage(t *testing.T) {
	f := newFixture()
	for i := range 100 {
		f.applyCommand(&engine.AcquireLease{
			SecretHash: f.newSecretHash(), Principal: "shop", Path: fmt.Sprintf("/a/%02d", i), Mode: engine.Exclusive, Hold: time.Hour,
		})
	}
	s, scanned := f.newSearcher("shop"), 0
	s.OnRecordScanned = func() { scanned++ }
	require.Len(t, s.SearchLocks("/", "/a/50", &lockstepv1.LockSearch{OmitTotal: true}, 10).Items, 10)
	require.Equal(t, 12, scanned, "the cursor, the page and the next match")

	scanned = 0
	request := &lockstepv1.ListSessions{Search: &lockstepv1.SessionSearch{OmitTotal: true}}
	require.Len(t, s.SearchSessions(s.View.Sessions(0), request, 10).Items, 10)
	require.Equal(t, 11, scanned)
}

func TestNearExpiryClassification(t *testing.T) {
	inJeopardy := engine.SessionInfo{State: engine.SessionJeopardy, TTL: time.Hour}
	require.True(t, isNearExpiry(&inJeopardy, 30*time.Minute))
	lease := engine.SessionInfo{State: engine.SessionAlive, IsLease: true, TTL: time.Hour}
	require.False(t, isNearExpiry(&lease, 2*time.Minute))
	require.True(t, isNearExpiry(&lease, time.Minute))
	require.False(t, isNearExpiry(&engine.SessionInfo{State: engine.SessionAlive, IsLease: true}, noExpiry))
}

// BenchmarkSearch searches 100,000 locks in the worst case, with a separate lease per lock and paths
// in random order.
func BenchmarkSearch(b *testing.B) {
	d := newFixture()
	for i := range 100_000 {
		d.now++
		secret := d.newSecretHash()
		require.IsType(b, &engine.Leased{}, d.applyCommand(&engine.AcquireLease{
			SecretHash: secret, Principal: "shop", Label: fmt.Sprintf("app@host-%d[%d] worker", i%100, i), Host: fmt.Sprint("host-", i%100),
			Path: fmt.Sprintf("/orders/eu/%x", secret[:8]), Mode: engine.Exclusive, Hold: time.Hour,
		}))
	}
	s := d.newSearcher("shop")
	for name, m := range map[string]*lockstepv1.LockSearch{
		"all": {}, "path": {Path: "ABC"}, "client": {Client: "worker"}, "host": {Host: "host-7"},
		"by waiters": {Order: lockstepv1.LockSearch_ORDER_WAITERS}, "last page by age": {Order: lockstepv1.LockSearch_ORDER_AGE, Skip: 10_000},
	} {
		b.Run("locks/"+name, func(b *testing.B) {
			for b.Loop() {
				s.SearchLocks("/", "", m, 100)
			}
		})
	}
	for name, m := range map[string]*lockstepv1.SessionSearch{
		"all": {}, "host": {Host: "host-7"}, "ending": {NearExpiry: true}, "by remaining": {Order: lockstepv1.SessionSearch_ORDER_REMAINING},
	} {
		b.Run("sessions/"+name, func(b *testing.B) {
			for b.Loop() {
				s.SearchSessions(s.View.Sessions(0), &lockstepv1.ListSessions{Search: m}, 100)
			}
		})
	}
}

func TestSearchMatchesUnescapedRedisKeys(t *testing.T) {
	for _, path := range []string{"/redis/0/a%2Fb%20c", "/redis/0/a%2Fb%20c%%01ab"} {
		for text, want := range map[string]bool{"A/b c": true, "a%2Fb": true, "a b": false} {
			require.Equal(t, want, newSubstringPattern(text).matchesLockName(path), "%q in %s", text, path)
		}
	}
}
