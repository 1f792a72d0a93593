package nodes_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
)

// A client may disconnect during a membership change and retry through another node.
func TestMembershipChangesRecordedOnce(t *testing.T) {
	log := new(nodestest.MemoryAuditLog)
	withCluster(t, nodestest.Config{Latency: 10 * time.Millisecond, AuditLog: log}, func(t *testing.T, c *nodestest.Cluster) {
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		waitFor(c, 5*time.Second)
		leader, follower := c.AwaitLeader(), c.Followers()[0]
		network, _ := c.NewClientHost("operator")
		for _, step := range []struct {
			change              lockstepv1.ChangeMember_Change
			old, from, node, at string
			record              string
			before, behind      func()
		}{
			{change: lockstepv1.ChangeMember_CHANGE_ADD_REPLICA, node: "n4", at: "n4:1", record: "add_replica n4 at n4:1"},
			{change: lockstepv1.ChangeMember_CHANGE_SET_ADDRESS, node: "n4", at: "n5:1", record: "set_address n4 at n5:1"},
			{change: lockstepv1.ChangeMember_CHANGE_PROMOTE, node: "n4", record: "promote n4"},
			{change: lockstepv1.ChangeMember_CHANGE_REMOVE, node: "n4", record: "remove n4"},
			{change: lockstepv1.ChangeMember_CHANGE_ADD, node: "n4", at: "n4:1", record: "add n4 at n4:1"},
			{change: lockstepv1.ChangeMember_CHANGE_DEMOTE, node: "n4", record: "demote n4"},
			{change: lockstepv1.ChangeMember_CHANGE_REPLACE, old: follower, node: "n4", record: "replace " + follower + " -> n4"},
			{change: lockstepv1.ChangeMember_CHANGE_REMOVE, node: "n4", record: "remove n4"},
			{change: lockstepv1.ChangeMember_CHANGE_DEMOTE, node: follower, record: "demote " + follower},
			{change: lockstepv1.ChangeMember_CHANGE_PROMOTE, node: follower, record: "promote " + follower},
			{
				change: lockstepv1.ChangeMember_CHANGE_REPLACE, node: follower,
				record: "replace " + follower, before: func() { c.Crash(follower) }, behind: func() {
					c.SwapDisk(follower, nil)
					c.StartNode(follower)
					awaitVoter(c, follower)
				},
			},
			{change: lockstepv1.ChangeMember_CHANGE_TRANSFER, from: leader, node: follower, record: "transfer " + leader + " -> " + follower},
			{change: lockstepv1.ChangeMember_CHANGE_TRANSFER, from: follower, record: "transfer " + follower + " -> "},
		} {
			if step.before != nil {
				step.before()
			}
			request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeMember{ChangeMember: &lockstepv1.ChangeMember{
				Change: step.change, ReplacedNode: step.old, ExpectedLeader: step.from, Node: step.node, Address: step.at,
				ClientLabel: "alice@laptop[7] members", Host: "laptop",
			}}}
			first := c.Connect(network, c.AwaitLeader())
			caller := nodestest.NewRawClient(t, first)
			_, err := caller.Send(request)
			require.NoError(t, err)
			<-c.Clocks().Mono.After(15 * time.Millisecond) // the leader has the request but has not replicated it yet
			require.NoError(t, first.Close("the client goes to another node"))
			for done := false; !done; {
				caller := nodestest.NewRawClient(t, c.Connect(network, c.AwaitLeader()))
				response, err := caller.Call(request)
				done = err == nil && response.GetMemberList() != nil
				if !done {
					require.Contains(t, []lockstepv1.Code{lockstepv1.Code_CODE_NO_LEADER, 0}, response.GetProblem().GetCode(), response)
					waitFor(c, time.Second)
				}
			}
			waitFor(c, time.Second)
			records := log.TakeRecords(audit.ActionMembersChanged)
			if assert.Len(t, records, 1, step.record) {
				assert.Contains(t, records[0].Reason, step.record)
				assert.Equal(t, "operator", records[0].Principal)
				assert.Equal(t, "alice@laptop[7] members", records[0].Client)
			}
			if step.behind != nil {
				step.behind()
			}
		}
	})
}

func TestRejectionsRecordClientHost(t *testing.T) {
	log := new(nodestest.MemoryAuditLog)
	withCluster(t, nodestest.Config{AuditLog: log, ConfigureNode: func(cfg *nodes.Config) {
		cfg.OperatorPrincipals = []string{"ops"}
	}}, func(t *testing.T, c *nodestest.Cluster) {
		leader, follower := c.AwaitLeader(), c.Followers()[0]
		network, host := c.NewClientHost("guest")
		remove := changeMemberFrame(lockstepv1.ChangeMember_CHANGE_REMOVE, follower, "")
		rejected := func(node string) audit.Record {
			response := nodestest.NewRawClient(t, c.Connect(network, node)).MustCall(remove)
			require.Equal(t, lockstepv1.Reason_REASON_FORBIDDEN, response.GetRejection().GetReason(), response)
			records := log.TakeRecords(audit.ActionRejected)
			require.Len(t, records, 1)
			require.Equal(t, "guest", records[0].Principal)
			return records[0]
		}
		direct, relayed := rejected(leader), rejected(follower)
		assert.Equal(t, host, direct.Host)
		assert.Empty(t, direct.RelayNode)
		assert.Empty(t, relayed.Host, "the leader knows the address of the follower only")
		assert.Equal(t, follower, relayed.RelayNode)
	})
}

type sessionOpenRecorder struct {
	nodestest.MemoryAuditLog
	mu           sync.Mutex
	descriptions []string
}

func (o *sessionOpenRecorder) OnApply(_ *engine.Engine, a *replica.AppliedEntry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, ev := range a.Outcome.Events {
		if ev.Kind == engine.EventSessionOpened {
			o.descriptions = append(o.descriptions, ev.Name+" through "+a.CommandOrigins[ev.Command].RelayNode)
		}
	}
}

// The leader replicates the name of the relaying node.
func TestRelayNodeIsReplicated(t *testing.T) {
	log := new(sessionOpenRecorder)
	configure := func(cfg *nodes.Config) { cfg.RecordWallTime = true }
	withCluster(t, nodestest.Config{AuditLog: log, ConfigureNode: configure}, func(t *testing.T, c *nodestest.Cluster) {
		follower := c.Followers()[0]
		newRawClient(t, c, "near", c.AwaitLeader())
		newRawClient(t, c, "far", follower)
		waitFor(c, time.Second)
		log.mu.Lock()
		defer log.mu.Unlock()
		slices.Sort(log.descriptions)
		far := "far through " + follower
		assert.Equal(t, []string{far, far, far, "near through ", "near through ", "near through "}, log.descriptions)
	})
}

// evictedAuditLog is an audit log that has evicted some of a principal's records.
type evictedAuditLog struct{ nodestest.MemoryAuditLog }

func (*evictedAuditLog) Search(context.Context, audit.Query) (audit.SearchResult, error) {
	return audit.SearchResult{Gaps: []audit.GapSpan{
		{ThroughPosition: audit.Position{Epoch: 1, Index: 9}, AccountAction: audit.ActionRoutine, Principal: "secret", LostRecords: 7},
	}}, nil
}

func TestHistoryGapsHidePrincipals(t *testing.T) {
	withCluster(t, nodestest.Config{AuditLog: new(evictedAuditLog)}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		done := ops.opsStream.MustCall(aclFrame(ops, 0, allowRule("ops", "/", authz.Admin), allowRule("reader", "/mine", authz.Read)))
		require.NotNil(t, done.GetDone(), "%v", done)
		fetchGap := func(g *rawClient) *lockstepv1.HistoryGap {
			response := g.opsStream.MustCall(&lockstepv1.ClientFrame{
				Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/mine"}},
			})
			require.Len(t, response.GetHistory().GetGaps(), 1, response)
			return response.GetHistory().GetGaps()[0]
		}
		assert.Equal(t, "secret", fetchGap(ops).GetPrincipal())
		hidden := fetchGap(newRawClient(t, c, "reader", c.AwaitLeader()))
		assert.Equal(t, "use", hidden.GetAction(), "something may be missing")
		assert.Empty(t, hidden.GetPrincipal())
		assert.Zero(t, hidden.GetLostRecords())
	})
}
