package nodes_test

import (
	"slices"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
)

// attackCase is an unauthorized request for the victim's data.
type attackCase struct {
	newRequest func(a *attacker) *lockstepv1.ClientFrame
	// All responses are also checked for leaks.
	isExpectedResponse func(f *lockstepv1.NodeFrame) bool
}

type attacker struct {
	*rawClient
	victimSession uint64
	victimGrant   *lockstepv1.Grant
}

func isForbidden(f *lockstepv1.NodeFrame) bool {
	return f.GetRejection().GetReason() == lockstepv1.Reason_REASON_FORBIDDEN
}

func matchRejectionReason(r lockstepv1.Reason) func(*lockstepv1.NodeFrame) bool {
	return func(f *lockstepv1.NodeFrame) bool { return f.GetRejection().GetReason() == r }
}

func isNotBound(f *lockstepv1.NodeFrame) bool {
	return f.GetProblem().GetCode() == lockstepv1.Code_CODE_NOT_BOUND
}

func (a *attacker) forgedVictimHeader() *lockstepv1.RequestHeader {
	return &lockstepv1.RequestHeader{Session: a.victimSession, Sequence: 1000}
}

// attacksByRequestType lists the expected response to an unauthorized principal for every request
// type. New request types must be added here.
var attacksByRequestType = map[protoreflect.Name]attackCase{
	"open_session": {func(a *attacker) *lockstepv1.ClientFrame {
		return openSessionFrame([]byte("another secret, long enough"))
	}, func(f *lockstepv1.NodeFrame) bool { return f.GetSessionOpened() != nil }},
	"bind_session": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{Session: a.victimSession, Secret: a.secret}},
		}
	}, matchRejectionReason(lockstepv1.Reason_REASON_SESSION_UNKNOWN)},
	"end_session": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: a.forgedVictimHeader()}},
		}
	}, isNotBound},
	"acquire": {func(a *attacker) *lockstepv1.ClientFrame { return a.acquireFrame("/victim/1", 0, 0) }, isForbidden},
	"release": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Release{
			Release: &lockstepv1.Release{Header: a.nextHeader(), Owner: 1, Path: "/victim/1", Token: a.victimGrant.GetToken()},
		}}
	}, matchRejectionReason(lockstepv1.Reason_REASON_NOT_HOLDER)},
	"cancel": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_Cancel{Cancel: &lockstepv1.Cancel{Header: a.forgedVictimHeader(), TargetSequence: 1}},
		}
	}, isNotBound},
	"get_session": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: a.victimSession}}}
	}, isNotBound},
	"validate": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Validate{
			Validate: &lockstepv1.Validate{Session: a.victimSession, Owner: 1, Path: "/victim/1", Token: a.victimGrant.GetToken()},
		}}
	}, isNotBound},
	"list_locks": {func(a *attacker) *lockstepv1.ClientFrame { return listLocksFrame(nil, "/", "", 0) }, func(f *lockstepv1.NodeFrame) bool {
		return len(f.GetLockList().GetLocks()) == 1
	}},
	"list_sessions": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: &lockstepv1.ListSessions{}}}
	}, func(f *lockstepv1.NodeFrame) bool { return len(f.GetSessionList().GetSessions()) > 0 }},
	"get_wait_graph": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetWaitGraph{GetWaitGraph: &lockstepv1.GetWaitGraph{Prefix: "/victim"}}}
	}, isForbidden},
	"list_waiters": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListWaiters{ListWaiters: &lockstepv1.ListWaiters{Prefix: "/victim"}}}
	}, isForbidden},
	"get_status": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}}
	}, func(f *lockstepv1.NodeFrame) bool {
		s := f.GetStatus()
		return s.GetCountsHidden() &&
			s.GetSessions()+s.GetLocks()+s.GetWaiters()+s.GetValues()+s.GetLastToken()+s.GetRequests()+s.GetClients()+s.GetDigestIndex() == 0 &&
			s.GetLeases() == 0 && s.GetDigest() == "" && s.GetBackups() == nil
	}},
	"get_cluster": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
	}, func(f *lockstepv1.NodeFrame) bool {
		for _, n := range f.GetCluster().GetNodes() {
			if s := n.GetStatus(); !s.GetCountsHidden() || s.GetSessions()+s.GetLocks()+s.GetLastToken() != 0 {
				return false
			}
		}
		return len(f.GetCluster().GetNodes()) > 0
	}},
	"convert": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Convert{Convert: &lockstepv1.Convert{
			Header: a.nextHeader(), Owner: 1, Path: "/victim/1", Token: a.victimGrant.GetToken(), Mode: lockstepv1.Mode_MODE_SHARED,
		}}}
	}, isForbidden},
	"extend": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Extend{Extend: &lockstepv1.Extend{
			Header: a.nextHeader(), Owner: 1, Path: "/victim/1", Token: a.victimGrant.GetToken(), HoldNs: int64(time.Hour),
		}}}
	}, isForbidden},
	"set_rules": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{
			SetRules: &lockstepv1.SetRules{Header: a.nextHeader(), Path: "/victim", Policy: lockstepv1.Policy_POLICY_RANDOM},
		}}
	}, isForbidden},
	"list_rules": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListRules{ListRules: &lockstepv1.ListRules{Path: "/victim"}}}
	}, isForbidden},
	"list_deadlocks": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListDeadlocks{ListDeadlocks: &lockstepv1.ListDeadlocks{}}}
	}, func(f *lockstepv1.NodeFrame) bool {
		return f.GetDeadlockList() != nil && len(f.GetDeadlockList().GetDeadlocks()) == 0
	}},
	"get_lock": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetLock{GetLock: &lockstepv1.GetLock{Path: "/victim/1"}}}
	}, isForbidden},
	"explain": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: "/victim/1"}}}
	}, isForbidden},
	"set_value": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{
			SetValue: &lockstepv1.SetValue{Header: a.nextHeader(), Path: "/victim/1", Token: a.victimGrant.GetToken(), Data: []byte("mine")},
		}}
	}, isForbidden},
	"revoke": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Revoke{
			Revoke: &lockstepv1.Revoke{Header: a.nextHeader(), Path: "/victim/1", Token: a.victimGrant.GetToken(), Immediate: true},
		}}
	}, isForbidden},
	"ack_revocation": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_AckRevocation{
				AckRevocation: &lockstepv1.AckRevocation{Header: a.forgedVictimHeader(), RevocationNumber: 1},
			},
		}
	}, isNotBound},
	"send_heartbeats": {func(a *attacker) *lockstepv1.ClientFrame {
		return nodestest.HeartbeatFrame(0, a.victimSession)
	}, func(f *lockstepv1.NodeFrame) bool {
		results := f.GetHeartbeatReply().GetResults()
		return len(results) == 1 && results[0].GetState() == lockstepv1.HeartbeatResult_STATE_NOT_BOUND && results[0].GetTtlNs() == 0
	}},
	"ping": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Ping{Ping: &lockstepv1.PingRequest{Payload: []byte("own")}}}
	}, func(f *lockstepv1.NodeFrame) bool { return string(f.GetPong().GetPayload()) == "own" }},
	"list_members": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListMembers{ListMembers: &lockstepv1.ListMembers{}}}
	}, func(f *lockstepv1.NodeFrame) bool {
		return len(f.GetMemberList().GetMembers()) == 3 &&
			!slices.ContainsFunc(f.GetMemberList().GetMembers(), func(m *lockstepv1.MemberInfo) bool { return m.GetDiskId() != "hidden" })
	}},
	"change_member": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeMember{
			ChangeMember: &lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_REMOVE, Node: "n1"},
		}}
	}, isForbidden},
	"init_cluster": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_InitCluster{InitCluster: &lockstepv1.InitCluster{}}}
	}, isForbidden},
	"list_history": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/victim"}}}
	}, isForbidden},
	"get_routes": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetRoutes{GetRoutes: &lockstepv1.GetRoutes{}}}
	}, func(f *lockstepv1.NodeFrame) bool { return f.GetRoutes() != nil && f.GetRoutes().GetTable() == nil }},
	"get_range": {func(*attacker) *lockstepv1.ClientFrame {
		m := &lockstepv1.GetRange{Range: &lockstepv1.Range{Prefix: "/victim"}, ListRecords: true}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetRange{GetRange: m}}
	}, isForbidden},
	"init_routes": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_InitRoutes{InitRoutes: &lockstepv1.InitRoutes{Header: a.nextHeader()}}}
	}, isForbidden},
	"set_clusters": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetClusters{SetClusters: &lockstepv1.SetClusters{Header: a.nextHeader()}}}
	}, isForbidden},
	"activate_cluster": {func(a *attacker) *lockstepv1.ClientFrame {
		m := &lockstepv1.ActivateCluster{Header: a.nextHeader()}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ActivateCluster{ActivateCluster: m}}
	}, isForbidden},
	"set_routes": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRoutes{SetRoutes: &lockstepv1.SetRoutes{Header: a.nextHeader()}}}
	}, isForbidden},
	"spread_namespace": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_SpreadNamespace{SpreadNamespace: &lockstepv1.SpreadNamespace{Header: a.nextHeader()}},
		}
	}, isForbidden},
	"drain": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Drain{Drain: &lockstepv1.Drain{Header: a.nextHeader()}}}
	}, isForbidden},
	"copy_values": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_CopyValues{CopyValues: &lockstepv1.CopyValues{Header: a.nextHeader()}}}
	}, isForbidden},
	"transfer_range": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_TransferRange{TransferRange: &lockstepv1.TransferRange{Header: a.nextHeader()}},
		}
	}, isForbidden},
	"accept_range": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_AcceptRange{AcceptRange: &lockstepv1.AcceptRange{Header: a.nextHeader()}}}
	}, isForbidden},
	"raise_restore_time": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_RaiseRestoreTime{RaiseRestoreTime: &lockstepv1.RaiseRestoreTime{Header: a.nextHeader(), RestoredAtMs: 1}},
		}
	}, isForbidden},
	"set_acl": {func(a *attacker) *lockstepv1.ClientFrame {
		return aclFrame(a.rawClient, 1, allowRule("stranger", "/", authz.Admin))
	}, isForbidden},
	"get_acl": {func(a *attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetAcl{GetAcl: &lockstepv1.GetACL{}}}
	}, func(f *lockstepv1.NodeFrame) bool {
		usage := f.GetAcl().GetUsage()
		return len(f.GetAcl().GetRules()) == 1 && !f.GetAcl().GetOperator() && len(usage) == 1 && usage[0].GetPrincipal() == "stranger"
	}},
	"acquire_lease": {func(*attacker) *lockstepv1.ClientFrame { return leaseFrame("/victim/1", []byte("0123456789abcdef")) }, isForbidden},
	"extend_lease": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ExtendLease{ExtendLease: &lockstepv1.ExtendLease{Secret: leakedLeaseSecret}}}
	}, isForbidden},
	"release_lease": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_ReleaseLease{ReleaseLease: &lockstepv1.ReleaseLease{Secret: leakedLeaseSecret}},
		}
	}, isForbidden},
	"await_lease": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_AwaitLease{AwaitLease: &lockstepv1.AwaitLease{Secret: leakedLeaseSecret}}}
	}, func(f *lockstepv1.NodeFrame) bool { return f.GetDone() != nil }},
	"change_keys": {func(*attacker) *lockstepv1.ClientFrame {
		return keysFrame(1, putKeyChange("/mine/key", ""), &lockstepv1.KeyChange{Path: "/victim/key"})
	}, isForbidden},
	"take_permits": {func(*attacker) *lockstepv1.ClientFrame { return takePermitsFrame("/victim/1", 1) }, isForbidden},
	"reset_limiter": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ResetLimiter{ResetLimiter: &lockstepv1.ResetLimiter{
			Path: "/victim/1", PeriodMs: 1000, RequestId: string(leakedLeaseSecret),
		}}}
	}, isForbidden},
	"get_run": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetRun{GetRun: &lockstepv1.GetRun{
			Path: "/victim/1", Id: "v1",
		}}}
	}, isForbidden},
	"start_run": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_StartRun{StartRun: &lockstepv1.StartRun{
			Path: "/victim/1", Id: "v1", Token: 1, Nonce: string(leakedLeaseSecret),
		}}}
	}, isForbidden},
	"finish_run": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_FinishRun{FinishRun: &lockstepv1.FinishRun{
			Path: "/victim/1", Id: "v1", Nonce: string(leakedLeaseSecret), Outcome: lockstepv1.RunState_RUN_STATE_FAILED,
		}}}
	}, isForbidden},
	"delete_run": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_DeleteRun{DeleteRun: &lockstepv1.DeleteRun{
			Path: "/victim/1", Id: "v1", Token: 1,
		}}}
	}, isForbidden},
	"list_runs": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListRuns{ListRuns: &lockstepv1.ListRuns{
			Prefix: "/victim",
		}}}
	}, isForbidden},
	"list_jobs": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListJobs{ListJobs: &lockstepv1.ListJobs{Prefix: "/victim"}}}
	}, isForbidden},
	"search_runs": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SearchRuns{SearchRuns: &lockstepv1.SearchRuns{Paths: []string{"/victim/1"}}}}
	}, func(f *lockstepv1.NodeFrame) bool {
		return f.GetRunMatches() != nil && len(f.GetRunMatches().GetJobPaths()) == 0
	}},
	"list_limiters": {func(*attacker) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLimiters{ListLimiters: &lockstepv1.ListLimiters{Prefix: "/victim"}}}
	}, isForbidden},
	"share_script": {func(*attacker) *lockstepv1.ClientFrame {
		return scriptFrame(&lockstepv1.ShareScript{Sha1: serve.ScriptSHA1([]byte(victimName))})
	}, func(f *lockstepv1.NodeFrame) bool { return f.GetScript() != nil }},
	"list_orphans": {func(a *attacker) *lockstepv1.ClientFrame {
		list := &lockstepv1.ListOrphans{Prefix: "/victim"}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListOrphans{ListOrphans: list}}
	}, isForbidden},
}

// leakedLeaseSecret is the secret for one of the victim's leases.
var leakedLeaseSecret = []byte("the secret of a lease")

func leaseFrame(path string, secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_AcquireLease{
		AcquireLease: &lockstepv1.AcquireLease{Secret: secret, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE},
	}}
}
