package serve

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

func fullyPopulatedRequests() []*lockstepv1.ClientFrame {
	h := &lockstepv1.RequestHeader{Session: 1, Sequence: 1}
	secret, whatever := make([]byte, minSecretBytes), int64(-1)
	c := &lockstepv1.Consistency{MaxStalenessNs: &whatever}
	root := &lockstepv1.Range{Prefix: "/"}
	clusters := []*lockstepv1.FederatedCluster{{Name: "a", Addresses: []string{"a:1"}, FormerAddresses: []string{"a:2"}}, {Name: "b"}}
	const failed = lockstepv1.RunState_RUN_STATE_FAILED
	random, now := string(secret), fixedWallTime().Format(time.RFC3339)
	return []*lockstepv1.ClientFrame{
		{Body: &lockstepv1.ClientFrame_Ping{Ping: &lockstepv1.PingRequest{Payload: []byte("x")}}},
		{Body: &lockstepv1.ClientFrame_GetRange{GetRange: &lockstepv1.GetRange{Range: root, AfterPath: "/a", AfterId: "i"}}},
		{Body: &lockstepv1.ClientFrame_TakePermits{TakePermits: &lockstepv1.TakePermits{
			RequestId: random, Limits: []*lockstepv1.RateLimit{{Path: "/a", Rate: 1, PeriodNs: 1e9, Burst: 1, Cost: 1}},
		}}},
		{Body: &lockstepv1.ClientFrame_ResetLimiter{ResetLimiter: &lockstepv1.ResetLimiter{
			Path: "/a", PeriodMs: 1, RequestId: strings.Repeat("r", 26), KeyHash: strings.Repeat("a", engine.MaxHashStringBytes),
		}}},
		{Body: &lockstepv1.ClientFrame_ResetLimiter{ResetLimiter: &lockstepv1.ResetLimiter{
			Path: "/a", PeriodMs: 1, RequestId: random,
		}}},
		{Body: &lockstepv1.ClientFrame_GetRun{GetRun: &lockstepv1.GetRun{
			Path: "/a", Id: "i",
		}}},
		{Body: &lockstepv1.ClientFrame_GetRun{GetRun: &lockstepv1.GetRun{
			Path: "/a", Schedule: "@daily", TimeZone: "UTC", StartTime: now,
		}}},
		{Body: &lockstepv1.ClientFrame_StartRun{StartRun: &lockstepv1.StartRun{
			Path: "/a", Id: "i", Token: 1, Nonce: random, Host: "h",
		}}},
		{Body: &lockstepv1.ClientFrame_StartRun{StartRun: &lockstepv1.StartRun{
			Path: "/a", Schedule: "@daily", TimeZone: "UTC", StartTime: now, Token: 1, Nonce: random,
		}}},
		{Body: &lockstepv1.ClientFrame_FinishRun{FinishRun: &lockstepv1.FinishRun{
			Path: "/a", Id: "i", Nonce: random, Outcome: failed,
		}}},
		{Body: &lockstepv1.ClientFrame_DeleteRun{DeleteRun: &lockstepv1.DeleteRun{
			Path: "/a", Id: "i", Token: 1,
		}}},
		{Body: &lockstepv1.ClientFrame_ListRuns{ListRuns: &lockstepv1.ListRuns{
			Prefix: "/a", AfterPath: "/a", AfterId: "i",
		}}},
		{Body: &lockstepv1.ClientFrame_ListJobs{ListJobs: &lockstepv1.ListJobs{Prefix: "/a", Search: "s"}}},
		{Body: &lockstepv1.ClientFrame_SearchRuns{SearchRuns: &lockstepv1.SearchRuns{Paths: []string{"/a"}, Tokens: []uint64{1}}}},
		{Body: &lockstepv1.ClientFrame_ListLimiters{ListLimiters: &lockstepv1.ListLimiters{Prefix: "/a", Search: "s"}}},
		{Body: &lockstepv1.ClientFrame_CopyValues{CopyValues: &lockstepv1.CopyValues{
			Header: h, Range: root, Values: []*lockstepv1.CopiedValue{
				{Kind: lockstepv1.RecordKind_RECORD_KIND_RUN, Path: "/a", Id: "ni", NonceHash: "n", Run: &lockstepv1.Run{
					Path: "/a", Id: "i", State: failed, Token: 1, Principal: "p", Host: "h", StartTime: now,
				}},
				{Kind: lockstepv1.RecordKind_RECORD_KIND_FLOOR, Path: "/a", Floor: now},
			},
		}}},
		{Body: &lockstepv1.ClientFrame_InitRoutes{InitRoutes: &lockstepv1.InitRoutes{Header: h, Federation: "f"}}},
		{Body: &lockstepv1.ClientFrame_SetClusters{SetClusters: &lockstepv1.SetClusters{Header: h, Federation: "f", Clusters: clusters}}},
		{Body: &lockstepv1.ClientFrame_SetRoutes{SetRoutes: &lockstepv1.SetRoutes{Header: h, Table: &lockstepv1.RouteTable{
			Federation: "f", Cluster: "a", Clusters: clusters,
			Routes: []*lockstepv1.Route{{Range: root, Cluster: "a", Version: 1, SourceCluster: "b"}},
		}}}},
		{Body: &lockstepv1.ClientFrame_ActivateCluster{ActivateCluster: &lockstepv1.ActivateCluster{Header: h, Table: &lockstepv1.RouteTable{
			Federation: "f", Cluster: "a", Clusters: clusters, Routes: []*lockstepv1.Route{{Range: root, Cluster: "a"}},
		}}}},
		{Body: &lockstepv1.ClientFrame_SpreadNamespace{SpreadNamespace: &lockstepv1.SpreadNamespace{Header: h, Path: "/a"}}},
		{Body: &lockstepv1.ClientFrame_RaiseRestoreTime{RaiseRestoreTime: &lockstepv1.RaiseRestoreTime{Header: h, RestoredAtMs: 1}}},
		{Body: &lockstepv1.ClientFrame_Drain{Drain: &lockstepv1.Drain{Header: h, Range: root, TargetCluster: "a"}}},
		{Body: &lockstepv1.ClientFrame_CopyValues{CopyValues: &lockstepv1.CopyValues{
			Header: h, Range: root, Values: []*lockstepv1.CopiedValue{{Path: "/a", Data: []byte("v"), Version: 1, Principal: "p"}},
		}}},
		{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
			Secret: secret, TtlNs: int64(10 * time.Second), GraceNs: int64(4 * time.Second), Label: "l", Host: "h", ClientKind: "k",
		}}},
		{Body: &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{Session: 1, Secret: secret}}},
		{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
			Header: h, Owner: 1, Path: "/a", Mode: lockstepv1.Mode_MODE_SHARED, Link: "http://l",
			AdditionalLocks: []*lockstepv1.LockRequest{{Path: "/b", Mode: lockstepv1.Mode_MODE_SHARED}},
		}}},
		{Body: &lockstepv1.ClientFrame_Release{Release: &lockstepv1.Release{Header: h, Owner: 1, Path: "/a", Token: 1}}},
		{Body: &lockstepv1.ClientFrame_Convert{
			Convert: &lockstepv1.Convert{Header: h, Owner: 1, Path: "/a", Token: 1, Mode: lockstepv1.Mode_MODE_SHARED},
		}},
		{Body: &lockstepv1.ClientFrame_Extend{Extend: &lockstepv1.Extend{Header: h, Owner: 1, Path: "/a", Token: 1, HoldNs: 1e9}}},
		{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{Header: h, Path: "/a", Data: []byte("v")}}},
		{Body: &lockstepv1.ClientFrame_SetRules{SetRules: &lockstepv1.SetRules{Header: h, Path: "/a", Seed: 1}}},
		{Body: &lockstepv1.ClientFrame_Revoke{Revoke: &lockstepv1.Revoke{Header: h, Path: "/a", Token: 1, Reason: "r"}}},
		{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{Header: h, Acl: &lockstepv1.ACL{
			Rules:   []*lockstepv1.AccessRule{{Principal: "p", Path: "/a", Permissions: 1}},
			Quotas:  []*lockstepv1.Quota{{Namespace: "/a", Locks: 1}, {Principal: "p", Locks: 1}},
			Revoked: []*lockstepv1.RevokedCertificate{{Principal: "p", Serial: "1"}, {Password: "0123456789ab"}},
		}}}},
		{Body: &lockstepv1.ClientFrame_GetAcl{GetAcl: &lockstepv1.GetACL{
			FindCredentials: &lockstepv1.RevokedCertificate{Principal: "p", Serial: "1", Password: "1"},
		}}},
		{Body: &lockstepv1.ClientFrame_AcquireLease{AcquireLease: &lockstepv1.AcquireLease{
			Secret: secret, Label: "l", Host: "h", ClientKind: "k",
			Path: "/a", Mode: lockstepv1.Mode_MODE_EXCLUSIVE, Data: []byte("v"), Link: "http://l",
		}}},
		{Body: &lockstepv1.ClientFrame_ExtendLease{ExtendLease: &lockstepv1.ExtendLease{Secret: secret, Path: "/a"}}},
		{Body: &lockstepv1.ClientFrame_ReleaseLease{ReleaseLease: &lockstepv1.ReleaseLease{Secret: secret, Path: "/a"}}},
		{Body: &lockstepv1.ClientFrame_AwaitLease{AwaitLease: &lockstepv1.AwaitLease{Secret: secret}}},
		{Body: &lockstepv1.ClientFrame_ChangeKeys{ChangeKeys: &lockstepv1.ChangeKeys{
			Secret: secret, Label: "l", Host: "h", Keys: []*lockstepv1.KeyChange{{Path: "/a", Data: []byte("v")}},
		}}},
		{Body: &lockstepv1.ClientFrame_ShareScript{ShareScript: &lockstepv1.ShareScript{Text: []byte("t"), Sha1: "0"}}},
		{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{Header: h, Password: &lockstepv1.Password{
			Id: "0123456789ab", Principal: "p", Note: "n", Hash: []byte(strings.Repeat("h", 32)), Networks: []string{"10.0.0.0/8"},
		}}}},
		{Body: &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{Session: 1, Owner: 1, Path: "/a", Token: 1}}},
		{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Prefix: "/a", Consistency: c, AfterPath: "/a/b"}}},
		{Body: &lockstepv1.ClientFrame_ListLocks{
			ListLocks: &lockstepv1.ListLocks{Search: &lockstepv1.LockSearch{Path: "p", Client: "c", Host: "h"}},
		}},
		{Body: &lockstepv1.ClientFrame_ListSessions{
			ListSessions: &lockstepv1.ListSessions{Search: &lockstepv1.SessionSearch{Client: "c", Host: "h"}},
		}},
		{Body: &lockstepv1.ClientFrame_GetWaitGraph{GetWaitGraph: &lockstepv1.GetWaitGraph{Prefix: "/a"}}},
		{Body: &lockstepv1.ClientFrame_ListWaiters{ListWaiters: &lockstepv1.ListWaiters{Prefix: "/a/", AfterPath: "/a/b"}}},
		{Body: &lockstepv1.ClientFrame_ListOrphans{
			ListOrphans: &lockstepv1.ListOrphans{
				Prefix: "/a", Principal: "p",
				AfterOrphan: &lockstepv1.OrphanedResource{Path: "/a", KeyHash: strings.Repeat("a", engine.MaxHashStringBytes)},
			},
		}},
		{Body: &lockstepv1.ClientFrame_ListRules{ListRules: &lockstepv1.ListRules{Path: "/a"}}},
		{Body: &lockstepv1.ClientFrame_GetLock{GetLock: &lockstepv1.GetLock{Path: "/a", Consistency: c}}},
		{Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: "/a"}}},
		{Body: &lockstepv1.ClientFrame_ChangeMember{ChangeMember: &lockstepv1.ChangeMember{
			ExpectedDiskId: "disk",
			Node:           "n", Address: "a:1", ReplacedNode: "o", ExpectedLeader: "l", ClientLabel: "c", Host: "h",
		}}},
		{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{
			Prefix: "/a", Principal: "p", BeforePosition: &lockstepv1.HistoryPosition{Node: "n"},
		}}},
	}
}

// fieldsCheckedElsewhere lists the string fields that are unused or validated outside parse and
// engine.ValidateCommand.
var fieldsCheckedElsewhere = map[protoreflect.FullName]string{
	"lockstep.v1.ACL.principal":              "it belongs to an answer",
	"lockstep.v1.ACL.read_info":              "it belongs to an answer",
	"lockstep.v1.ACL.nodes":                  "it belongs to a response",
	"lockstep.v1.ACL.usage":                  "it belongs to an answer",
	"lockstep.v1.OrphanedResource.principal": "it belongs to an answer",
	"lockstep.v1.ListHistory.actions":        "package audit knows the actions",

	"lockstep.v1.RateLimit.key":           "any key is valid, and only its hash is kept",
	"lockstep.v1.ResetLimiter.key":        "any key is valid, and only its hash is kept",
	"lockstep.v1.ResetLimiter.binary_key": "any key is valid, and only its hash is kept",

	"lockstep.v1.ClientFrame.trace_context": "parse drops a long one, and package spans ignores an invalid one",
}

// Handlers rely on every string having a length limit and every path being validated.
func TestEveryTextAndPathIsChecked(t *testing.T) {
	seen := map[protoreflect.FullName]bool{}
	for _, f := range fullyPopulatedRequests() {
		require.NoError(t, validateStateless(f), "%v", f)
		forEachTextField(f.ProtoReflect(), func(field protoreflect.FieldDescriptor, old string, set func(string)) {
			seen[field.FullName()] = true
			bad := []string{strings.Repeat("/x", 4096)}
			if field.FullName() == "lockstep.v1.ShareScript.text" {
				bad[0] = strings.Repeat("x", MaxScriptBytes+1)
			}
			name, part := field.Name(), field.FullName() == "lockstep.v1.LockSearch.path"
			if name == "path" && !part || slices.Contains([]protoreflect.Name{"paths", "prefix", "after", "after_path", "namespace"}, name) {
				bad = append(bad, "x", "/a\x00", "/a//b", "/../a")
			}
			for _, text := range bad {
				set(text)
				assert.Error(t, validateStateless(f), "%s is %.20q", field.FullName(), text)
			}
			set(old)
		})
	}
	for name := range collectTextFields(new(lockstepv1.ClientFrame).ProtoReflect().Descriptor(), map[protoreflect.FullName]bool{}) {
		assert.True(t, seen[name] || fieldsCheckedElsewhere[name] != "", "%s: add it to fullyPopulatedRequests, and check it in its spec", name)
	}
}

func validateStateless(f *lockstepv1.ClientFrame) error {
	req, err := parseFrame(f, "someone")
	if err == nil && req.command != nil {
		if rejected := engine.ValidateCommand(req.command); rejected != nil {
			return errors.New(rejected.Detail)
		}
	}
	return err
}

func isStringOrBytesField(field protoreflect.FieldDescriptor) bool {
	return field.Kind() == protoreflect.StringKind || field.Kind() == protoreflect.BytesKind
}

func collectTextFields(m protoreflect.MessageDescriptor, all map[protoreflect.FullName]bool) map[protoreflect.FullName]bool {
	for i := range m.Fields().Len() {
		switch field := m.Fields().Get(i); {
		case fieldsCheckedElsewhere[field.FullName()] != "":
		case isStringOrBytesField(field):
			all[field.FullName()] = true
		case field.Message() != nil:
			collectTextFields(field.Message(), all)
		}
	}
	return all
}

func forEachTextField(m protoreflect.Message, f func(field protoreflect.FieldDescriptor, old string, set func(string))) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.IsList() && field.Message() != nil:
			for i := range v.List().Len() {
				forEachTextField(v.List().Get(i).Message(), f)
			}
		case field.Message() != nil:
			forEachTextField(v.Message(), f)
		case field.Kind() == protoreflect.BytesKind:
			f(field, string(v.Bytes()), func(s string) { m.Set(field, protoreflect.ValueOfBytes([]byte(s))) })
		case isStringOrBytesField(field) && field.IsList():
			f(field, v.List().Get(0).String(), func(s string) { v.List().Set(0, protoreflect.ValueOfString(s)) })
		case isStringOrBytesField(field):
			f(field, v.String(), func(s string) { m.Set(field, protoreflect.ValueOfString(s)) })
		}
		return true
	})
}

func TestSessionSecretLengthLimits(t *testing.T) {
	frame := func(n int) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
			Secret: make([]byte, n), TtlNs: int64(10 * time.Second), GraceNs: int64(4 * time.Second),
		}}}
	}
	assert.Error(t, validateStateless(frame(minSecretBytes-1)))
	assert.NoError(t, validateStateless(frame(minSecretBytes)))
	assert.NoError(t, validateStateless(frame(maxSessionSecretBytes)))
	assert.Error(t, validateStateless(frame(maxSessionSecretBytes+1)))
}

// Permissions are checked against the request's path, so an empty path would bypass the check.
func TestEmptyPrefixDefaultsToRootPath(t *testing.T) {
	assert.Equal(t, "/", ParseReadPath(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{}}}))
}

func TestMissingLeaseSecretErrorHasHint(t *testing.T) {
	release := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ReleaseLease{ReleaseLease: &lockstepv1.ReleaseLease{}}}
	assert.ErrorContains(t, checkLeaseSecret(release), "send the one used to acquire the lease")
}
