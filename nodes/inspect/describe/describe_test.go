package describe

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// situation describes how a test case differs from the base case, in which a live session has held
// /a/b for a minute and there is one waiter. The strings use protobuf text format, except that a
// number with the suffix "s" is converted from seconds to nanoseconds.
type situation struct {
	name, grant, session, blocker, explanation string
	details                                    engine.GrantDetails
	neighbors                                  engine.Neighbors
}

const (
	connected = `heartbeat_age_ns: 1s address: "10.0.0.7:5000"`
	leased    = `is_lease: true`
	timed     = `expires_at_ns: 130s`
	ahead     = `waiter_ahead {session: 7 mode: MODE_SHARED `
)

var situations = []situation{
	{name: "live", session: connected},
	{name: "live, with a hidden address", session: `heartbeat_age_ns: 1s principal: "other"`},
	{name: "read from a follower"},
	{
		name: "an hour without a leader", explanation: `read_info {clock_marks {wall_time_ns: 1000s} clock_marks
			{log_time_ns: 95s wall_time_ns: 4695s}}`,
	},
	{name: "silent", session: `heartbeat_age_ns: 8s`},
	{name: "silent, read from a follower", session: `unresponsive_ns: 5s state: SESSION_STATE_KIND_JEOPARDY`},
	{name: "disconnected", session: `heartbeat_age_ns: 2s`},
	{name: "expired", session: `state: SESSION_STATE_KIND_EXPIRED`},
	{name: "asked", session: connected, grant: `revocation_number: 3`},
	{name: "timed hold with a lock delay", session: connected, grant: timed, details: engine.GrantDetails{LockDelay: time.Minute}},
	{name: "persistent and silent", session: `heartbeat_age_ns: 8s`, grant: `persistent: true`},
	{name: "left behind", grant: `persistent: true`, details: engine.GrantDetails{LockDelay: time.Minute}},
	{name: "lease", session: leased, grant: timed},
	{name: "lease of several locks, never extended", session: leased + ` grants: 50 ttl_ns: 90s`, grant: timed},
	{name: "restored lease", session: leased, grant: timed, details: engine.GrantDetails{CannotExtend: true}},
	{name: "lease without an end", session: leased},
	{name: "Terraform, below", session: leased + ` label: "Terraform of ann" client_kind: "terraform"`, grant: `path: "/a/b/#state"`},
	{
		name: "Redis key", session: leased, grant: timed, details: engine.GrantDetails{IsKey: true},
		explanation: `lock {attempts {granted: 9 rejected: 91 rejected_since_ns: 50s}}`,
	},
	{name: "permits, above", grant: `path: "/a" mode: MODE_PERMIT permits: 2`},
	{name: "a hostile path in the same request", grant: `path: "/z $(reboot)"`},
	{
		name: "nested", details: engine.GrantDetails{WaitsFor: "/x; y", NestedSessionWaits: true},
		explanation: `rules {deadlock_scheme: DEADLOCK_SCHEME_TIMEOUT}`,
	},
	{name: "equal labels, several holders", explanation: `sessions {session: 6 label: "ci-7"} lock {waiters: 3 holders {}}`},
	{name: "own overdue grant", grant: `session: 6 expires_at_ns: 99s`, session: `session: 6`},
	{
		name: "lock delay", blocker: `lock_delay {mode: MODE_SHARED token: 4 expires_at_ns: 103s}`,
		explanation: `lock {lock_delays {mode: MODE_SHARED token: 4 expires_at_ns: 103s}}`,
	},
	{name: "arrival", blocker: ahead + `path: "/a/b"}`},
	{name: "conversion", blocker: ahead + `path: "/a/b" converting_token: 2}`},
	{
		name: "priority", blocker: ahead + `path: "/a" priority: 5}`, explanation: `rules {policy: POLICY_PRIORITY}`,
		neighbors: engine.Neighbors{AwaitedPaths: []string{"/a"}, DelayedPaths: []string{"/a/b/c", "/a/b/d"}, DelayedUntil: 105e9, Truncated: true},
	},
}

var seconds = regexp.MustCompile(`(\d)s\b`)

// merged merges text-format protobufs into m.
func merged[M proto.Message](t *testing.T, m M, texts ...string) M {
	t.Helper()
	for _, text := range texts {
		part := m.ProtoReflect().New().Interface()
		require.NoError(t, prototext.Unmarshal([]byte(seconds.ReplaceAllString(text, "${1}000000000")), part))
		proto.Merge(m, part)
	}
	return m
}

func (s *situation) facts(t *testing.T) Facts {
	t.Helper()
	g := merged(t, &lockstepv1.Grant{}, `path: "/a/b" session: 7 mode: MODE_EXCLUSIVE token: 9 granted_at_ns: 40s`, s.grant)
	if s.name == "left behind" {
		g.Session = 0
	}
	x := merged(t, &lockstepv1.Explanation{}, `lock {path: "/a/b" waiters: 1 now_ns: 100s}
		waiters {waiter {session: 6 mode: MODE_EXCLUSIVE queued_at_ns: 90s}}`, s.explanation)
	x.Sessions = append(x.Sessions, merged(t, &lockstepv1.SessionInfo{}, `session: 7 label: "ci-7" principal: "ci" ttl_ns: 10s`, s.session))
	blocker := merged(t, &lockstepv1.Blocker{Path: g.GetPath()}, s.blocker)
	x.Waiters[0].Blockers = []*lockstepv1.Blocker{blocker}
	s.details.MayRevoke = true
	f := Facts{Explanation: x, Neighbors: s.neighbors, Principal: "ci"}
	f.Details = func(string, engine.Token) engine.GrantDetails { return s.details }
	if blocker.GetWaiterAhead() != nil || blocker.GetLockDelay() != nil {
		return f
	}
	blocker.Holder = g
	if g.GetPath() == "/a/b" {
		f.Holders = append(f.Holders, g)
		x.Lock.Holders = append(x.Lock.Holders, g)
	} else if strings.HasPrefix(g.GetPath(), "/a") {
		f.Holders = append(f.Holders, g)
		f.Neighbors.HeldPaths = []string{g.GetPath()}
	}
	return f
}

// For a repeated sentence, the golden file refers back to the first situation that produced it.
func TestSentences(t *testing.T) {
	var out strings.Builder
	first := map[string]string{}
	for _, s := range situations {
		fmt.Fprintf(&out, "\n# %s\n", s.name)
		line := func(name, text string) {
			if earlier, repeated := first[name+text]; repeated && text != "" {
				text = "as in: " + earlier
			} else {
				first[name+text] = s.name
			}
			fmt.Fprintln(&out, strings.TrimSpace(fmt.Sprintf("%-8s %s", name, text)))
		}
		d := Lock(s.facts(t))
		line("summary", d.GetSummary())
		for _, h := range d.GetHolders() {
			line("holder", h.GetSummary())
			line("outlook", h.GetOutlook())
			line("asked", h.GetIfRevoked())
			line("taken", h.GetIfForced())
		}
		line("request", d.GetRequests()[0].GetSummary())
		line("because", d.GetRequests()[0].GetReasons()[0])
		for _, a := range d.GetAdvice() {
			line("advice", a.GetCommand()+" # "+a.GetEffect())
		}
	}
	const golden = "testdata/sentences.txt"
	if *update {
		require.NoError(t, os.WriteFile(golden, []byte(out.String()), 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), out.String(), "-update rewrites the file")
}
