package engine

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/queue"
)

// rejectionCases lists invalid requests and the commands that reproduce them. The last command in each row
// must be rejected. The resulting messages are recorded in testdata/rejections.txt.
var rejectionCases = []struct {
	description string
	script      string
	// buildCommand builds the last command if the scenario syntax cannot express it.
	buildCommand func(Request) Command
	reason       Reason
}{
	{"Acquire a held lock without waiting", "acquire b /x; acquire a /x", nil, ReasonHeld},
	{"Release a lock that is not held", "acquire b /x; release a /x token=1", nil, ReasonNotHolder},
	{
		"Upgrade another owner's grant",
		"acquire a /x shared; convert a /x owner=2 token=1 to=exclusive", nil, ReasonNotHolder,
	},
	{"Reacquire a lock in a different mode", "acquire a /x shared; acquire a /x", nil, ReasonConversionRequired},
	{"Include an already held lock in a multi-lock request", "acquire a /x; acquire a /x /y:exclusive", nil, ReasonConversionRequired},
	{"Request a second lock while waiting", "acquire b /x; acquire a /x wait=forever; acquire a /y", nil, ReasonAlreadyWaiting},
	{
		"Upgrade while another upgrade is waiting",
		"acquire a /x shared; acquire b /x shared; convert b /x token=2 to=exclusive wait=forever; " +
			"convert a /x token=1 to=exclusive wait=forever", nil, ReasonUpgradeConflict,
	},
	{"Reacquire or convert during a revocation", "acquire a /x; revoke b /x token=1; acquire a /x", nil, ReasonRevoked},
	{
		"Extend a released grant",
		"acquire a /x hold=1s; release a /x token=1; extend a /x token=1 hold=1s", nil, ReasonNotHolder,
	},
	{"Revoke a released grant", "acquire a /x; release a /x token=1; revoke b /x token=1", nil, ReasonNoGrant},
	{"Use a regular lock as a semaphore", "acquire b /x shared; acquire a /x permits=1/3", nil, ReasonPermitsMismatch},
	{"Use a semaphore as a regular lock", "acquire b /x permits=1/3; acquire a /x shared", nil, ReasonPermitsMismatch},
	{"Use a different semaphore size", "acquire b /x permits=1/3; acquire a /x permits=1/4", nil, ReasonPermitsMismatch},
	{"Convert a semaphore grant", "acquire a /x permits=1/3; convert a /x token=1 to=exclusive", nil, ReasonPermitsMismatch},
	{"Request more permits than the total", "acquire a /x permits=4/3", nil, ReasonInvalid},
	{"Request zero permits", "acquire a /x permits=0/3", nil, ReasonInvalid},
	{"Specify both a mode and permits", "", func(r Request) Command {
		return &Acquire{Request: r, Owner: 1, Path: "/x", Mode: Shared, Permits: 1, TotalPermits: 2}
	}, ReasonInvalid},
	{"Specify an unknown mode", "acquire a /x mode=9", nil, ReasonInvalid},
	{"Convert to an unknown mode", "acquire a /x; convert a /x token=1 mode=9", nil, ReasonInvalid},
	{"List the same lock twice", "acquire a /x /x:shared", nil, ReasonInvalid},
	{"List locks out of order", "acquire a /y /x:shared", nil, ReasonInvalid},
	{"Request too many locks", "", func(r Request) Command {
		c := &Acquire{Request: r, Owner: 1, Path: "/x", Mode: Shared}
		for i := range MaxLocksPerRequest {
			c.AdditionalLocks = append(c.AdditionalLocks, LockRequest{Path: fmt.Sprintf("/y/%d", i+1000), Mode: Shared})
		}
		return c
	}, ReasonInvalid},
	{"Omit the leading slash", "acquire a x", nil, ReasonInvalid},
	{"Use a trailing slash", "acquire a /x/", nil, ReasonInvalid},
	{"Exceed the maximum priority", "acquire a /x priority=1001", nil, ReasonInvalid},
	{"Use an out-of-range wait, hold or lock delay", "acquire a /x hold=1ns", nil, ReasonInvalid},
	{
		"Cause a deadlock",
		"rules a / deadlocks=detect; acquire b /y; acquire a /x; acquire b /x wait=forever; acquire a /y wait=forever", nil, ReasonDeadlock,
	},
	{"Wait for an older owner under wait-die", "rules a / deadlocks=wait-die; acquire b /x; acquire a /x wait=forever", nil, ReasonWaitDie},
	{
		"Acquire out of order in an ordered namespace",
		"rules a / deadlocks=ordered; acquire a /t/2; acquire a /t/1", nil, ReasonLockOrder,
	},
	{
		"Change hierarchy while locks are held",
		"acquire b /t/1; rules a /t hierarchy=off", nil, ReasonNamespaceInUse,
	},
	{"Set hierarchy or a deadlock scheme on one lock", "rules a /t/1 hierarchy=off", nil, ReasonNamespaceOnlyRule},
	{
		"Set a per-lock policy with hierarchy on",
		"rules a /t hierarchy=on; rules a /t/1 policy=priority", nil, ReasonNamespaceOnlyRule,
	},
	{
		"Specify an unknown queue policy",
		"", func(r Request) Command { return &SetRules{Request: r, Path: "/t", Policy: queue.Random + 1} }, ReasonInvalid,
	},
	{
		"Specify an unknown deadlock scheme",
		"", func(r Request) Command { return &SetRules{Request: r, Path: "/t", DeadlockScheme: SchemeOrdered + 1} }, ReasonInvalid,
	},
	{
		"Specify a negative step",
		"", func(r Request) Command {
			return &SetRules{Request: r, Path: "/t", Policy: PolicyHybrid, AgingStep: -time.Second}
		}, ReasonInvalid,
	},
	{"Send an empty rule change", "rules a /t", nil, ReasonInvalid},
	{"Write a value with a stale version", "set a /x to=one; set a /x to=two version=0", nil, ReasonVersionMismatch},
	{"Write a value under a shared lock", "acquire a /x shared; set a /x to=one token=1", nil, ReasonNotExclusive},
	{
		"Write a value with a stale token",
		"acquire a /x; release a /x token=1; set a /x to=one token=1", nil, ReasonNotHolder,
	},
	{"Write a held lock's value without a token", "acquire b /x; set a /x to=one", nil, ReasonHeld},
	{"Write an oversized value", "", func(r Request) Command {
		return &SetValue{Request: r, Path: "/x", Data: strings.Repeat("x", MaxValueBytes+1)}
	}, ReasonInvalid},
	{"Exceed a cluster limit", "limit locks=1; acquire b /x; acquire a /y", nil, ReasonResourceExhausted},
	{"Request too many deeply nested locks", "raise", func(r Request) Command {
		requested := deepestLockRequests(9)
		return &Acquire{Request: r, Owner: 1, Path: requested[0].Path, Mode: Shared, AdditionalLocks: requested[1:]}
	}, ReasonResourceExhausted},
	{
		"Exceed the principal's share of a limit",
		"limit locks=1; raise; acl a a:/:admin b:/b:acquire; acquire b /b", nil, ReasonResourceExhausted,
	},
	{"Acquire a lock without permission", "acl a a:/:admin b:/b:acquire; acquire b /x", nil, ReasonForbidden},
	{"Open a session with no permissions", "acl a a:/:admin; open c", nil, ReasonForbidden},
	{"Set an ACL with no operator", "acl a a:/x:admin sure", nil, ReasonLockout},
	{"Remove your own admin permission", "acl a b:/:admin", nil, ReasonLockout},
	{"Remove the last ACL rule", "acl a a:/:admin; acl a", nil, ReasonLockout},
	{"Update the ACL with a stale version", "acl a a:/:admin; acl a a:/:admin version=0", nil, ReasonVersionMismatch},
	{"Set duplicate ACL rules", "acl a a:/:admin a:/:read", nil, ReasonInvalid},
	{"Exceed the session quota", "acl a *:quota:sessions-1; open d principal=a", nil, ReasonQuota},
	{"Exceed the lock quota", "acl a *:quota:locks-1; acquire a /x; acquire a /y", nil, ReasonQuota},
	{"Exceed the priority quota", "acl a *:quota:below-100; acquire a /x priority=100", nil, ReasonForbidden},
	{"Use an out-of-range TTL", "open d ttl=1s", nil, ReasonInvalid},
	{"Use a grace period that is too short", "open d ttl=10s grace=1ms", nil, ReasonInvalid},
	{"Use an unknown session", "acquire nobody /x", nil, ReasonSessionUnknown},
	{
		"Use an expired session",
		"limit freed=1; acquire a /x; acquire a /y; expire a; acquire a /z", nil, ReasonSessionExpired,
	},
	{"Reuse another principal's session secret", "open a principal=mallory", nil, ReasonWrongCredential},
	{"Retry an acknowledged request", "acquire a /x seq=5 acked=4; acquire a /x seq=3", nil, ReasonSequenceAcknowledged},
	{"Send too many unacknowledged requests", "acquire a /x seq=100", nil, ReasonSequenceTooHigh},
	{"Reuse a sequence number", "acquire a /x seq=1; acquire a /y seq=1", nil, ReasonSequenceReused},
	{"Send a request that was already canceled", "cancel a target=2 seq=1; acquire a /x seq=2", nil, ReasonCancelled},
	{"Extend or release a lease with the wrong secret", "lease k /x; release-lease wrong", nil, ReasonLeaseUnknown},
	{"Extend or release an expired lease", "lease k /x hold=1s; at 1s; extend-lease k", nil, ReasonLeaseEnded},
	{"Extend or release a lease with the wrong token", "lease k /x; release-lease k token=2", nil, ReasonNotHolder},
	{"Extend a lease during a revocation", "lease k /x; revoke a /x token=1; extend-lease k", nil, ReasonRevoked},
	{"Extend a lease without permission", "lease k /x; acl a a:/:admin; extend-lease k", nil, ReasonForbidden},
	{"Use a lease adopted by another caller", "lease k /x hold=1s; extend-lease k adopter=1; release-lease k", nil, ReasonAdopted},
	{"Adopt a lease that has no TTL", "lease k /x; extend-lease k adopter=1", nil, ReasonInvalid},
	{"Retry a lease request that timed out", "acquire a /x; lease k /x wait=1s; at 1s; lease k /x", nil, ReasonTimedOut},
	{"Reuse another lease's secret", "lease k /x; lease k /y", nil, ReasonSecretReused},
	{"Retry a rejected lease with the same secret", "acquire a /x; rejected lease k /x; end a; lease k /x", nil, ReasonHeld},
	{"Set a value on a shared lease", "lease k /x shared value=v", nil, ReasonInvalid},
	{"Wait for a lease under wait-die", "rules a / deadlocks=wait-die; acquire a /x; lease k /x wait=1s", nil, ReasonWaitDie},
	{"Queue too many leases", "limit waits=2; acquire a /x; lease k /x wait=1s; lease l /x wait=1s", nil, ReasonResourceExhausted},
	{
		"Change another principal's key",
		"acl a a:/:admin *:/:acquire; keys k /x:put; keys l /x:delete principal=q", nil, ReasonForbidden,
	},
	{"Replace a key that has waiters", "keys k /x:put; acquire a /x wait=forever; keys l /x:put", nil, ReasonHeld},
	{"Extend or replace a key during a revocation", "keys k /x:put; revoke a /x token=1; keys l /x:put", nil, ReasonRevoked},
	{"Specify a rate of zero", "take r /x rate=0", nil, ReasonInvalid},
	{"Request more permits than the burst", "take r /x rate=5 cost=6", nil, ReasonInvalid},
	{"List the same rate limiter twice", "take r /x /x", nil, ReasonInvalid},
	{"Create too many rate limiters", "limit locks=1; take r /1 /2 /3 /4 /5", nil, ReasonResourceExhausted},
	{"Start a run with another principal's grant", "acquire b /x; start-run a /x v1", nil, ReasonNotHolder},
	{"Start a run under a shared lock", "acquire a /x shared; start-run a /x v1", nil, ReasonNotExclusive},
	{"Start a run during a revocation", "acquire a /x; revoke b /x token=1; start-run a /x v1", nil, ReasonRevoked},
	{"Start the same run twice", startRunScript + "start-run a /x v1 nonce=2", nil, ReasonAlreadyRun},
	{"Start a run while another is in progress", startRunScript + "start-run a /x v2", nil, ReasonRunActive},
	{"Convert the lock during a run", startRunScript + "convert a /x token=1 to=shared", nil, ReasonRunActive},
	{"Delete a run that is in progress", startRunScript + "delete-run a /x v1", nil, ReasonRunActive},
	{"Finish another caller's run", startRunScript + "finish-run a /x v1 nonce=2", nil, ReasonRunUnknown},
	{"Exceed the run quota", startRunScript + "finish-run a /x v1; acl a /:quota:runs-1; start-run a /x v2", nil, ReasonQuota},
	{
		"Start a run older than the job's history",
		"acquire a /x; start-run a /x 2030-01-01T00:00:00Z retention=1s; end a; at 1s; " +
			"acquire b /x; start-run b /x 2030-01-01T00:00:00Z token=2", nil, ReasonRunTooOld,
	},
	{"Spread a namespace that has run records", startRunScript + "end a; init-routes b; spread b /x", nil, ReasonRouteConflict},
	{"Apply a former leader's command", "expire a term=7", nil, ReasonStaleTerm},
	{"Use a path owned by another cluster", startDrainScript + "give a number=1; acquire b /x", nil, ReasonMoved},
	{"Use a path that is being moved", startDrainScript + "acquire b /x", nil, ReasonMoving},
	{"Use an inactive cluster", "require-routes; acquire b /x", nil, ReasonMoving},
	{"Request locks from two clusters", startDrainScript + "give a number=1; acquire b /w /x:exclusive", nil, ReasonCrossShard},
	{"Lock the root of a spread namespace", "init-routes a; spread a /x; acquire b /x", nil, ReasonSpreadRoot},
	{"Spread a namespace that has a value", "init-routes a; set a /x to=v; spread a /x", nil, ReasonRouteConflict},
	{"Spread the Redis namespace", "init-routes a; spread a /redis", nil, ReasonInvalid},
	{"Start a second move from the same cluster", startDrainScript + "drain b /y", nil, ReasonRouteConflict},
	{
		"Copy values to a full cluster",
		"limit locks=1; require-routes; cluster a there; activate a /:there:0; copy a /x number=9 /x/1:v:1 /x/2:v:2",
		nil, ReasonResourceExhausted,
	},
}

const startDrainScript = "init-routes a; cluster a east; drain a /x to=east; "

const startRunScript = "acquire a /x; start-run a /x v1; "

const rejectionsFile = "testdata/rejections.txt"

// Each row is rejected for the stated reason, every reason has a row, and the messages match the golden file.
func TestRejectionTableCoversEveryReason(t *testing.T) {
	given := map[Reason]bool{}
	var table strings.Builder
	for _, row := range rejectionCases {
		t.Run(row.description, func(t *testing.T) {
			rejection := runUntilRejection(t, row.script, row.buildCommand)
			assert.Equal(t, row.reason, rejection.Reason, rejection.Detail)
			assert.NotEmpty(t, rejection.Detail)
			given[rejection.Reason] = true
			fmt.Fprintf(&table, "%s\n  %v: %s\n", row.description, rejection.Reason, rejection.Detail)
		})
	}
	for r, name := range reasonNames {
		assert.True(t, name == "" || given[Reason(r)], "no row is rejected for %q", name)
	}
	if flag.Lookup("rewrite").Value.String() == "true" {
		require.NoError(t, os.WriteFile(rejectionsFile, []byte(table.String()), 0o644))
	}
	want, err := os.ReadFile(rejectionsFile)
	require.NoError(t, err)
	assert.Equal(t, string(want), table.String(), "to update the file, run go test ./engine -run Rejection -rewrite")
}

// runUntilRejection runs a script and returns the final command's rejection. Earlier commands must succeed
// unless they are prefixed with "rejected".
func runUntilRejection(t *testing.T, lines string, buildCommand func(Request) Command) *Rejected {
	t.Helper()
	s := newScenario(t)
	var script []string
	if lines != "" {
		script = strings.Split(lines, "; ")
	}
	if len(script) > 0 && strings.HasPrefix(script[0], "limit ") {
		s.setLimits(parseDirective(t, script[0]))
		script = script[1:]
	}
	var last Result
	apply := func(c Command) {
		out := s.engine.Apply(Entry{Index: s.engine.Index() + 1, Term: s.term, Batch: Batch{Time: LogTime(s.now), Commands: []Command{c}}})
		last = out.Results[0]
		s.recordOpenedSession(c, last)
	}
	for _, line := range append([]string{"leader n1", "open a", "open b"}, script...) {
		_, isRejection := last.(*Rejected)
		require.False(t, isRejection, "%v, before %s", last, line)
		switch verb, rest, _ := strings.Cut(line, " "); verb {
		case "at":
			s.now = parseDirective(t, "at="+rest).durationOption("at", 0)
		case "rejected":
			apply(s.parseCommand(parseDirective(t, rest)))
			require.IsType(t, &Rejected{}, last)
			last = nil
		default:
			apply(s.parseCommand(parseDirective(t, line)))
		}
	}
	if buildCommand != nil {
		apply(buildCommand(s.parseHeader(parseDirective(t, "odd a"))))
	}
	require.IsType(t, &Rejected{}, last, "%v", last)
	return last.(*Rejected)
}
