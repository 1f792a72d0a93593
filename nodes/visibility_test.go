package nodes_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/audit"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

type sensitiveAuditLog struct{ nodestest.MemoryAuditLog }

func (*sensitiveAuditLog) Search(ctx context.Context, q audit.Query) (audit.SearchResult, error) {
	var text []byte
	for i, r := range []audit.Record{
		{Action: audit.ActionGranted, Path: "/mine/1", Principal: "neighbor", Address: "private-address:1", Credential: "private-serial"},
		{Action: audit.ActionGranted, Path: "/hidden-path", Principal: "hidden-principal"},
		{Action: audit.ActionRejected, Path: "/mine/1", Host: "private-address:1", Address: "private-address:1"},
		{Action: audit.ActionPermissionsSet, Path: "/", Reason: "+ private-rule may read at /"},
		{Action: audit.ActionConnectionRejected, Reason: "the password private-serial has expired"},
		{
			Action: audit.ActionGap, GapAction: audit.ActionRoutine, Principal: "hidden-principal",
			LostRecords: 7, GapAfterPosition: &audit.Position{Epoch: 1, Index: 2},
		},
	} {
		r.Time, r.Position = time.Unix(1000, 0), audit.Position{Epoch: 1, Index: uint64(i + 1)}
		text = audit.AppendLine(text, &r)
	}
	return audit.Search(ctx, q, func(yield func([]byte, error) bool) { yield(text, nil) })
}

// Requests are generated from the protocol definition, so new types are covered automatically. Names
// containing "hidden" require read permission, and names containing "private" require operator access.
func TestNoRequestRevealsHiddenNames(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{AuditLog: new(sensitiveAuditLog)}, func(t *testing.T, c *nodestest.Cluster, node string) {
		createHiddenState(t, c)
		for principal, secret := range map[string]string{"tenant": "hidden-|private-", "auditor": "private-"} {
			for name, responses := range sendEveryRequest(newGatewayClient(t, c, node, principal)) {
				assert.NotRegexp(t, secret, responses, "%s as %s", name, principal)
			}
		}
		all := sendEveryRequest(newGatewayClient(t, c, node, "ops"))
		for name, private := range map[protoreflect.Name]string{
			"list_locks": "hidden-value", "list_waiters": "hidden-path", "list_orphans": "hidden-principal", "list_runs": "hidden-host",
			"get_run": "hidden-host", "explain": "hidden-path", "get_wait_graph": "hidden-path", "list_deadlocks": "hidden-path",
			"list_sessions": "private-address", "list_history": "private-serial", "get_acl": "private-rule",
			"list_jobs": "hidden-host", "search_runs": "hidden-host", "list_limiters": "hidden-path",
		} {
			assert.Contains(t, all[name], private, "%s as an operator", name)
		}
	})
}

func TestHistoryGapsDoNotConfirmAGuessedPrincipal(t *testing.T) {
	withCluster(t, nodestest.Config{AuditLog: new(sensitiveAuditLog)}, func(t *testing.T, c *nodestest.Cluster) {
		createHiddenState(t, c)
		for reader, difference := range map[string]int{"tenant": 0, "auditor": 1} {
			caller := newGatewayClient(t, c, c.AwaitLeader(), reader)
			gaps := func(guess string) int {
				return len(caller.mustHandle(historyFrame(&lockstepv1.ListHistory{Prefix: "/mine", Principal: guess})).GetHistory().GetGaps())
			}
			assert.Equal(t, difference, gaps("hidden-principal")-gaps("other"), reader)
		}
	})
}

// createHiddenState creates state that could leak hidden names to the tenant. The holder of a visible
// lock waits for a hidden lock, and has been in a deadlock involving that lock.
func createHiddenState(t *testing.T, c *nodestest.Cluster) {
	t.Helper()
	ops := newRawClient(t, c, "ops", c.AwaitLeader())
	acl := aclFrame(ops, 0,
		allowRule("ops", "/", authz.Admin), allowRule("auditor", "/", authz.Read), allowRule("tenant", "/mine", authz.Acquire),
		allowRule("neighbor", "/", authz.Acquire), allowRule("hidden-principal", "/", authz.Acquire|authz.Value),
		allowRule("private-rule", "/", authz.Read),
	)
	acl.GetSetAcl().GetAcl().Quotas = []*lockstepv1.Quota{{Principal: "*", Requests: 100_000}}
	require.NotNil(t, ops.opsStream.MustCall(acl).GetDone())
	caller, err := c.Node(c.AwaitLeader()).AdmitGatewayClient(transport.Peer{
		Principal: "neighbor", Address: "private-address:1", Credential: "private-serial",
	})
	require.NoError(t, err)
	neighbor := gatewayClient{caller, t}
	session := neighbor.openSession()
	require.NotNil(t, neighbor.mustHandle(newAcquireFrame(session, 1, "/mine/1", 0)).GetGranted())

	hidden := newRawClient(t, c, "hidden-principal", c.AwaitLeader())
	token := hidden.acquire("/hidden-path").GetToken()
	hidden.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{
		Header: hidden.nextHeader(), Path: "/hidden-path", Token: token, Data: []byte("hidden-value"),
	}}})
	hidden.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_StartRun{StartRun: &lockstepv1.StartRun{
		Path: "/hidden-path", Id: "v1", Host: "hidden-host", Token: token, Nonce: string(leakedLeaseSecret),
	}}})
	hidden.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_TakePermits{TakePermits: &lockstepv1.TakePermits{
		RequestId: string(leakedLeaseSecret),
		Limits:    []*lockstepv1.RateLimit{{Path: "/hidden-path", Rate: 1, PeriodNs: int64(time.Hour), Burst: 1, Cost: 1}},
	}}})
	require.NotNil(t, neighbor.mustHandle(newAcquireFrame(session, 2, "/hidden-path", -1)).GetQueued())
	require.Equal(t, lockstepv1.Reason_REASON_DEADLOCK,
		hidden.opsStream.MustCall(hidden.acquireFrame("/mine/1", -1, 0)).GetRejection().GetReason())
	newRawClient(t, c, "tenant", c.AwaitLeader()).acquireQueued("/mine/1")
	sleep(c, time.Second/2)
}

// sendEveryRequest returns the text of the responses to each kind of request, for several paths and
// with each option in turn.
func sendEveryRequest(h gatewayClient) map[protoreflect.Name]string {
	all := map[protoreflect.Name]string{}
	kinds := new(lockstepv1.ClientFrame).ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	for i := range kinds.Len() {
		kind := kinds.Get(i)
		for _, path := range []string{"", "/", "/mine/1", "/hidden-path"} {
			for _, request := range requestVariants(kind, path) {
				response, err := serve.HandleRequest(h.t.Context(), h.Caller, request)
				require.NotEqual(h.t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, problemCodeOf(h.t, err))
				text := fmt.Sprint(prototext.Format(response), err)
				if isForbidden(response) && path == "/hidden-path" { // the error echoes the requested path
					text = strings.ReplaceAll(text, path, "")
				}
				all[kind.Name()] += text
			}
		}
	}
	return all
}

func requestVariants(kind protoreflect.FieldDescriptor, path string) (variants []*lockstepv1.ClientFrame) {
	fields := kind.Message().Fields()
	add := func() protoreflect.Message {
		request := new(lockstepv1.ClientFrame)
		variants = append(variants, request)
		body := request.ProtoReflect().Mutable(kind).Message()
		if field := cmp.Or(fields.ByName("path"), fields.ByName("prefix")); field != nil {
			body.Set(field, protoreflect.ValueOfString(path))
		} else if field := fields.ByName("paths"); field != nil {
			body.Mutable(field).List().Append(protoreflect.ValueOfString(path))
		}
		return body
	}
	add()
	for i := range fields.Len() {
		switch field := fields.Get(i); {
		case field.Kind() == protoreflect.BoolKind:
			add().Set(field, protoreflect.ValueOfBool(true))
		case field.Kind() == protoreflect.MessageKind:
			add().Mutable(field)
		case field.Kind() == protoreflect.StringKind && field.Name() == "id":
			add().Set(field, protoreflect.ValueOfString("v1"))
		}
	}
	return variants
}
