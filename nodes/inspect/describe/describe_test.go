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

var updateGolden = flag.Bool("update", false, "rewrite the golden file")

// describeTestCase describes how a test case differs from the base case, in which a live session has held
// /a/b for a minute and there is one waiter. The strings use protobuf text format, except that a
// number with the suffix "s" is converted from seconds to nanoseconds.
type describeTestCase struct {
	name, grantProto, sessionProto, blockerProto, explanationProto string
	grantDetails                                                   engine.GrantDetails
	neighbors                                                      engine.RelatedLocks
}

const (
	connectedSessionProto  = `heartbeat_age_ns: 1s address: "10.0.0.7:5000"`
	leaseSessionProto      = `is_lease: true`
	timedGrantProto        = `expires_at_ns: 130s`
	waiterAheadProtoPrefix = `waiter_ahead {session: 7 mode: MODE_SHARED `
)

var describeTestCases = []describeTestCase{
	{name: "live", sessionProto: connectedSessionProto},
	{name: "live, with a hidden address", sessionProto: `heartbeat_age_ns: 1s principal: "other"`},
	{name: "read from a follower"},
	{
		name: "an hour without a leader", explanationProto: `read_info {clock_marks {wall_time_ns: 1000s} clock_marks
			{log_time_ns: 95s wall_time_ns: 4695s}}`,
	},
	{name: "silent", sessionProto: `heartbeat_age_ns: 8s`},
	{name: "silent, read from a follower", sessionProto: `unresponsive_ns: 5s state: SESSION_STATE_KIND_JEOPARDY`},
	{name: "disconnected", sessionProto: `heartbeat_age_ns: 2s`},
	{name: "expired", sessionProto: `state: SESSION_STATE_KIND_EXPIRED`},
	{name: "asked", sessionProto: connectedSessionProto, grantProto: `revocation_number: 3`},
	{
		name: "timed hold with a lock delay", sessionProto: connectedSessionProto, grantProto: timedGrantProto,
		grantDetails: engine.GrantDetails{LockDelay: time.Minute},
	},
	{name: "persistent and silent", sessionProto: `heartbeat_age_ns: 8s`, grantProto: `persistent: true`},
	{name: "left behind", grantProto: `persistent: true`, grantDetails: engine.GrantDetails{LockDelay: time.Minute}},
	{name: "lease", sessionProto: leaseSessionProto, grantProto: timedGrantProto},
	{name: "lease of several locks, never extended", sessionProto: leaseSessionProto + ` grants: 50 ttl_ns: 90s`, grantProto: timedGrantProto},
	{name: "restored lease", sessionProto: leaseSessionProto, grantProto: timedGrantProto, grantDetails: engine.GrantDetails{
		CannotExtend: true,
	}},
	{name: "lease without an end", sessionProto: leaseSessionProto},
	{
		name: "Terraform, below", sessionProto: leaseSessionProto + ` label: "Terraform of ann" client_kind: "terraform"`,
		grantProto: `path: "/a/b/#state"`,
	},
	{
		name: "Redis key", sessionProto: leaseSessionProto, grantProto: timedGrantProto, grantDetails: engine.GrantDetails{IsKey: true},
		explanationProto: `lock {attempts {granted: 9 rejected: 91 rejected_since_ns: 50s}}`,
	},
	{name: "permits, above", grantProto: `path: "/a" mode: MODE_PERMIT permits: 2`},
	{name: "a hostile path in the same request", grantProto: `path: "/z $(reboot)"`},
	{
		name: "nested", grantDetails: engine.GrantDetails{WaitsFor: "/x; y", NestedSessionWaits: true},
		explanationProto: `rules {deadlock_scheme: DEADLOCK_SCHEME_TIMEOUT}`,
	},
	{name: "equal labels, several holders", explanationProto: `sessions {session: 6 label: "ci-7"} lock {waiters: 3 holders {}}`},
	{name: "own overdue grant", grantProto: `session: 6 expires_at_ns: 99s`, sessionProto: `session: 6`},
	{
		name: "lock delay", blockerProto: `lock_delay {mode: MODE_SHARED token: 4 expires_at_ns: 103s}`,
		explanationProto: `lock {lock_delays {mode: MODE_SHARED token: 4 expires_at_ns: 103s}}`,
	},
	{name: "arrival", blockerProto: waiterAheadProtoPrefix + `path: "/a/b"}`},
	{name: "conversion", blockerProto: waiterAheadProtoPrefix + `path: "/a/b" converting_token: 2}`},
	{
		name: "priority", blockerProto: waiterAheadProtoPrefix + `path: "/a" priority: 5}`, explanationProto: `rules {policy: POLICY_PRIORITY}`,
		neighbors: engine.RelatedLocks{
			AwaitedPaths: []string{"/a"}, DelayedPaths: []string{"/a/b/c", "/a/b/d"}, DelayedUntil: 105e9, Truncated: true,
		},
	},
}

var secondsSuffixRegexp = regexp.MustCompile(`(\d)s\b`)

func mergeTextProtos[M proto.Message](t *testing.T, m M, texts ...string) M {
	t.Helper()
	for _, text := range texts {
		part := m.ProtoReflect().New().Interface()
		require.NoError(t, prototext.Unmarshal([]byte(secondsSuffixRegexp.ReplaceAllString(text, "${1}000000000")), part))
		proto.Merge(m, part)
	}
	return m
}

func (c *describeTestCase) buildFacts(t *testing.T) LockDetails {
	t.Helper()
	g := mergeTextProtos(t, &lockstepv1.Grant{}, `path: "/a/b" session: 7 mode: MODE_EXCLUSIVE token: 9 granted_at_ns: 40s`, c.grantProto)
	if c.name == "left behind" {
		g.Session = 0
	}
	x := mergeTextProtos(t, &lockstepv1.Explanation{}, `lock {path: "/a/b" waiters: 1 now_ns: 100s}
		waiters {waiter {session: 6 mode: MODE_EXCLUSIVE queued_at_ns: 90s}}`, c.explanationProto)
	x.Sessions = append(x.Sessions,
		mergeTextProtos(t, &lockstepv1.SessionInfo{}, `session: 7 label: "ci-7" principal: "ci" ttl_ns: 10s`, c.sessionProto))
	blocker := mergeTextProtos(t, &lockstepv1.Blocker{Path: g.GetPath()}, c.blockerProto)
	x.Waiters[0].Blockers = []*lockstepv1.Blocker{blocker}
	c.grantDetails.MayRevoke = true
	f := LockDetails{Explanation: x, RelatedLocks: c.neighbors, Principal: "ci"}
	f.LookupGrantDetails = func(string, engine.Token) engine.GrantDetails { return c.grantDetails }
	if blocker.GetWaiterAhead() != nil || blocker.GetLockDelay() != nil {
		return f
	}
	blocker.Holder = g
	if g.GetPath() == "/a/b" {
		f.Holders = append(f.Holders, g)
		x.Lock.Holders = append(x.Lock.Holders, g)
	} else if strings.HasPrefix(g.GetPath(), "/a") {
		f.Holders = append(f.Holders, g)
		f.RelatedLocks.HeldPaths = []string{g.GetPath()}
	}
	return f
}

// For a repeated sentence, the golden file refers back to the first situation that produced it.
func TestDescriptionsMatchGoldenFile(t *testing.T) {
	var out strings.Builder
	first := map[string]string{}
	for _, s := range describeTestCases {
		fmt.Fprintf(&out, "\n# %s\n", s.name)
		line := func(name, text string) {
			if earlier, repeated := first[name+text]; repeated && text != "" {
				text = "as in: " + earlier
			} else {
				first[name+text] = s.name
			}
			fmt.Fprintln(&out, strings.TrimSpace(fmt.Sprintf("%-8s %s", name, text)))
		}
		d := Lock(s.buildFacts(t))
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
	if *updateGolden {
		require.NoError(t, os.WriteFile(golden, []byte(out.String()), 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), out.String(), "-update rewrites the file")
}
