package render

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/acledit"
	"lockstep/internal/clientconfig"
)

var updateGolden = flag.Bool("update", false, "rewrite the golden files")

const logTimeSecond = client.LogTime(time.Second)

var (
	testLocks = LocksPage{
		Locks: []client.LockInfo{
			{
				Path: "/orders/eu/42", State: client.LockHeld, Waiters: 2, LastToken: 18446744073709551615, Now: 100 * logTimeSecond,
				Holders: []client.GrantInfo{{
					Path: "/orders/eu/42", Session: 7, Owner: 1 << 32, Mode: client.ModeExclusive, Token: 18446744073709551615, Floor: 41, HoldCount: 1,
					GrantedPosition: newPosition(90, 1), GrantedAt: 25 * logTimeSecond, ExpiresAt: 130 * logTimeSecond,
				}},
			},
			{
				Path: "/reports", State: client.LockHeld, LastToken: 6, Now: 100 * logTimeSecond,
				Holders: []client.GrantInfo{
					{Path: "/reports", Session: 8, Mode: client.ModeShared, Token: 5, Floor: 3, HoldCount: 1, GrantedAt: 96 * logTimeSecond},
					{Path: "/reports", Session: 9, Mode: client.ModeShared, Token: 6, Floor: 3, HoldCount: 2, GrantedAt: 99 * logTimeSecond},
				},
			},
			{
				Path: "/settling", State: client.LockDelayed, LastToken: 4, Now: 100 * logTimeSecond,
				LockDelays: []client.LockDelayInfo{{Mode: client.ModeExclusive, Token: 4, ExpiresAt: 4000 * logTimeSecond}},
			},
		},
		Sessions: testSessions.Sessions[:1],
		PageInfo: PageInfo{TotalMatches: 3, ReadInfo: client.ReadInfo{Node: "n1", Position: newPosition(120, 2), Linearizable: true}},
	}
	testLocksWithValues = LocksPage{
		Locks: []client.LockInfo{
			testLocks.Locks[1],
			{
				Path: "/unfinished", State: client.LockHeld, LastToken: 8, Now: 100 * logTimeSecond,
				Holders: []client.GrantInfo{
					{Path: "/unfinished", Mode: client.ModeExclusive, Token: 8, HoldCount: 1, GrantedAt: 10 * logTimeSecond, Persistent: true},
				},
			},
			{Path: "/z", State: client.LockFree, LastToken: 9, Value: &client.Value{Data: []byte(strings.Repeat("long ", 9)), Version: 10}},
			{Path: "/zz", State: client.LockFree, LastToken: 9, Value: &client.Value{Data: []byte{0xff}, Version: 11, GrantToken: 3}},
		},
		PageInfo: PageInfo{TotalMatches: 4, ReadInfo: client.ReadInfo{Linearizable: true}},
	}
	testAccess = admin.Access{
		ACL: admin.ACL{
			Rules: []admin.AccessRule{
				{Principal: "ops", Path: "/", Permissions: admin.PermissionAdmin},
				{Principal: "team-a", Path: "/team-a", Permissions: admin.PermissionAdmin},
				{Principal: "team-a", Path: "/team-a/builds", Permissions: admin.PermissionAcquire | admin.PermissionValue},
			},
			Quotas: []admin.Quota{
				{Principal: "*", Sessions: 1000, Requests: 500, PriorityBelow: 100}, {Principal: "ci", Locks: 50}, {Namespace: "/", Locks: 100_000},
			},
			Revoked: []admin.RevokedCertificate{
				{Principal: "ann", IssuedBefore: time.Unix(1_800_000_000, 0).UTC()}, {Principal: "bob", Serial: "5f0a"},
			},
		},
		Version: 7, Principal: "ops", Operator: true, ReadInfo: client.ReadInfo{Linearizable: true},
		Usage: []admin.Usage{
			{Principal: "ci", Sessions: 12, Locks: 40, Waiters: 3, OrphanedLocks: 2, Values: 1, ValueBytes: 4096, MemoryBytes: 1 << 20},
			{Principal: "ops", Sessions: 1, Rules: 2},
		},
	}
	testSessions = SessionsPage{
		Sessions: []inspect.SessionInfo{
			{
				Session: 7, State: client.StateAlive, Principal: "operator",
				Label: "build@host:1234", TTL: 10 * time.Second, Grace: 4 * time.Second, Grants: 1,
			},
			{
				Session: 8, State: client.StateJeopardy, Principal: "operator",
				TTL: time.Hour, Grace: 24 * time.Minute, Unresponsive: 15 * time.Minute, Waiters: 1,
			},
			{Session: 9, State: client.StateExpired, Ended: true, Principal: "operator", TTL: 36 * time.Hour, Grace: time.Hour},
		},
		PageInfo: PageInfo{
			TotalMatches: 3, ReadInfo: client.ReadInfo{Node: "n2", Position: newPosition(118, 0), Staleness: 300 * time.Millisecond},
		},
	}
	testWaiters = WaiterList{
		Waiters: []client.WaiterInfo{
			{Waiter: 3, Path: "/orders/eu/42", Session: 8, Mode: client.ModeExclusive, QueuedAt: 40 * logTimeSecond},
			{
				Waiter: 5, Path: "/orders/eu/42", Session: 11, Mode: client.ModeShared, QueuedAt: 98 * logTimeSecond,
				Deadline: 108 * logTimeSecond, WaitersAhead: 1,
			},
		},
		Sessions: []inspect.SessionInfo{{Session: 11, Label: "eva@desk[99] report"}},
		ReadInfo: client.ReadInfo{Linearizable: true}, Now: 100 * logTimeSecond,
	}
)

var (
	testCertExpiry = time.Date(2030, 12, 20, 13, 0, 0, 0, time.UTC)
	testConfig     = ClientConfig{
		EffectiveSettings: &ConnectionSettings{
			Cluster:   clientconfig.SourcedValue{Value: "orders", Source: "/etc/lockstep/client.yaml:3"},
			Endpoints: EndpointsSetting{[]string{"10.0.0.2:7411"}, "--endpoints"},
			CAFile:    clientconfig.SourcedValue{Value: "/etc/lockstep/ca.pem", Source: "/etc/lockstep/client.yaml:5"},
			CertFile:  clientconfig.SourcedValue{Value: "/etc/lockstep/client.pem", Source: "/etc/lockstep/client.yaml:6"},
			KeyFile:   clientconfig.SourcedValue{Value: "/etc/lockstep/client-key.pem", Source: "/etc/lockstep/client.yaml:7"},

			Certificate: Certificate{Principal: "backup", ValidUntil: &testCertExpiry},
		},
		Clusters: []ConfiguredCluster{
			{
				Name: "billing", Endpoints: []string{"10.1.0.1:7411"},
				Certificate: Certificate{ErrorMessage: "no such file"}, Source: "/home/eva/.config/lockstep/client.yaml:2",
			},
			{
				Name: "orders", IsDefault: true, Endpoints: []string{"10.0.0.1:7411", "10.0.0.2:7411"},
				Certificate: Certificate{Principal: "backup", ValidUntil: &testCertExpiry}, Source: "/etc/lockstep/client.yaml:3",
			},
		},
	}
)

func newTestNode(name, role string, index uint64) NodeStatus {
	s := &admin.Status{
		Node: name, Version: "v1", Cluster: "dev", ClusterID: "6b1f0c9d", Epoch: 1, Role: role, Term: 4, Position: newPosition(index, 1),
		Serving: role == "leader", Quorum: role == "leader", Sessions: 1, Locks: 2, LastToken: 17, SnapshotIndex: 64, Uptime: 93 * time.Minute,
	}
	return NodeStatus{Node: name, Address: "127.0.0.1:741" + name[1:], Status: s}
}

func newUnreachableNode(name string) NodeStatus {
	return NodeStatus{Node: name, Address: "127.0.0.1:741" + name[1:], ConnectionProblem: "no answer within 2s"}
}

func TestGolden(t *testing.T) {
	event := func(e client.Event) func(io.Writer, Format) error {
		return func(w io.Writer, f Format) error { return WriteEvent(w, f, e) }
	}
	pos := newPosition(12, 3)
	for _, c := range []struct {
		name  string
		write func(io.Writer, Format) error
	}{
		{"locks", func(w io.Writer, f Format) error { return writeLocks(w, f, testLocks, "/") }},
		{"locks_none", func(w io.Writer, f Format) error { return writeLocks(w, f, LocksPage{}, "/orders/") }},
		{"locks_none_of_unknown_age", func(w io.Writer, f Format) error {
			read := client.ReadInfo{Node: "n2", Position: newPosition(118, 0), Staleness: client.AnyAge}
			return writeLocks(w, f, LocksPage{PageInfo: PageInfo{ReadInfo: read}}, "/")
		}},
		{"deadlocks", func(w io.Writer, f Format) error {
			return WriteDeadlocks(w, f, DeadlockList{
				Deadlocks: []admin.Deadlock{
					{Position: newPosition(40, 1), CycleLength: 2, Links: []admin.DeadlockLink{
						{Session: 8, Owner: 1, Path: "/b", Token: 6}, {Session: 9, Owner: 1, Path: "/a"},
					}},
					{Position: newPosition(42, 1), CycleLength: 1, Links: []admin.DeadlockLink{{Session: 11, Owner: 1, Path: "/a", Token: 7}}},
				},
				ClientLabels: map[client.SessionID]string{8: "ci@build[17] make", 9: ""}, ReadInfo: client.ReadInfo{Linearizable: true},
			})
		}},
		{"locks_with_values", func(w io.Writer, f Format) error { return writeLocks(w, f, testLocksWithValues, "/") }},
		{"sessions", func(w io.Writer, f Format) error { return writeSessions(w, f, testSessions) }},
		{"sessions_none", func(w io.Writer, f Format) error { return writeSessions(w, f, SessionsPage{}) }},
		{"waiters", func(w io.Writer, f Format) error { return WriteWaiters(w, f, testWaiters, "/") }},
		{"waiters_of_several", func(w io.Writer, f Format) error {
			multiLock := testWaiters
			multiLock.Waiters = slices.Clone(multiLock.Waiters)
			multiLock.Waiters[1].AdditionalLocks = []client.LockRequest{
				{Path: "/b", Mode: client.ModeShared}, {Path: "/c"}, {Path: "/d"}, {Path: "/e"}, {Path: "/f"},
			}
			return WriteWaiters(w, f, multiLock, "/")
		}},
		{"waiters_none", func(w io.Writer, f Format) error { return WriteWaiters(w, f, WaiterList{}, "/orders") }},
		{"status", func(w io.Writer, f Format) error {
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{
				newTestNode("n1", "follower", 98), newTestNode("n2", "leader", 100), newUnreachableNode("n3"),
			}))
		}},
		{"status_certificates", func(w io.Writer, f Format) error {
			return WriteStatus(w, f, newClusterRotatingCA())
		}},
		{"status_no_quorum", func(w io.Writer, f Format) error {
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{
				newTestNode("n1", "follower", 98), newUnreachableNode("n2"), newUnreachableNode("n3"),
			}))
		}},
		{"top", func(w io.Writer, f Format) error {
			return WriteTop(w, f, newBusyTopSample(), SortByQueueLength, 0 /* width */)
		}},
		{"top_no_quorum", func(w io.Writer, f Format) error {
			return WriteTop(w, f, TopSample{Cluster: NewClusterStatus([]NodeStatus{newTestNode("n1", "follower", 98), newUnreachableNode("n2")})},
				SortByQueueLength, 0 /* width */)
		}},
		{"status_replica", func(w io.Writer, f Format) error {
			first, replica := newTestNode("n1", "follower", 98), newTestNode("n3", "follower", 97)
			first.Status.Members = []client.Member{{Node: "n1", Voter: true}, {Node: "n2", Voter: true}, {Node: "n3"}}
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{first, newUnreachableNode("n2"), replica}))
		}},
		{"members", func(w io.Writer, f Format) error {
			n1 := admin.MemberInfo{
				Member: client.Member{Node: "n1", Address: "10.0.0.1:7411", Voter: true}, Leader: true, Connected: true, DiskID: "6b1f",
			}
			n2 := admin.MemberInfo{Member: client.Member{Node: "n2", Address: "10.0.0.2:7411"}, Connected: true, DiskID: "0c9d"}
			n3 := admin.MemberInfo{Member: client.Member{Node: "n3", Address: "10.0.0.3:7411"}, Joining: true}
			n4 := admin.MemberInfo{Member: client.Member{Node: "n4", Address: "10.0.0.4:7411"}, Joining: true, Replaces: "n1"}
			return WriteMembers(w, f, []admin.MemberInfo{n1, n2, n3, n4})
		}},
		{"status_capacity", func(w io.Writer, f Format) error {
			n1, n2 := newTestNode("n1", "follower", 97), newTestNode("n2", "leader", 98)
			n1.Status.Capacity = []admin.Capacity{{Name: "locks", Used: 99, Limit: 100}, {Name: "watches", Used: 9, Limit: 10}}
			n2.Status.Capacity = []admin.Capacity{
				{Name: "locks", Used: 79, Limit: 100},
				{Name: "memory_bytes", Used: 600 << 20, Limit: 710 << 20, Subject: "principal shop"},
				{Name: "watches", Used: 1, Limit: 10},
			}
			n2.Status.DiskFreeBytes = new(uint64(5 << 30))
			c := NewClusterStatus([]NodeStatus{n1, n2})
			c.ShowAllLimits = true
			return WriteStatus(w, f, c)
		}},
		{"status_hidden", func(w io.Writer, f Format) error {
			n := newTestNode("n1", "leader", 98)
			n.Status.CountsHidden, n.Status.Sessions, n.Status.Locks, n.Status.Waiters, n.Status.LastToken = true, 0, 0, 0, 0
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{n}))
		}},
		{"usage", func(w io.Writer, f Format) error {
			return WritePrincipalUsage(w, f, NewPrincipalUsageList(&testAccess))
		}},
		{"usage_none", func(w io.Writer, f Format) error {
			return WritePrincipalUsage(w, f, NewPrincipalUsageList(&admin.Access{}))
		}},
		{"left", func(w io.Writer, f Format) error {
			return WriteOrphanedResources(w, f, OrphanedResourceList{Orphans: []OrphanedResource{
				{OrphanedResource: admin.OrphanedResource{Path: "/a", Kind: admin.OrphanedLock, Token: 7, Principal: "team-a"}, WasFreed: true},
				{OrphanedResource: admin.OrphanedResource{Path: "/a", Kind: admin.OrphanedLockDelay, Token: 8, Principal: "team-a"}},
				{OrphanedResource: admin.OrphanedResource{
					Path: "/b", Kind: admin.OrphanedValue, Principal: "team-a",
				}, RemovalProblem: "the lock is not free"},
			}, ReadInfo: testAccess.ReadInfo})
		}},
		{"left_none", func(w io.Writer, f Format) error { return WriteOrphanedResources(w, f, OrphanedResourceList{}) }},
		{"acl", func(w io.Writer, f Format) error { return WriteACL(w, f, NewACLOutput(&testAccess)) }},
		{"acl_own", func(w io.Writer, f Format) error {
			own := admin.Access{ACL: admin.ACL{Rules: testAccess.Rules[1:2]}, Principal: "team-a", ReadInfo: testAccess.ReadInfo}
			return WriteACL(w, f, NewACLOutput(&own))
		}},
		{"acl_none", func(w io.Writer, f Format) error {
			return WriteACL(w, f, NewACLOutput(&admin.Access{Operator: true, ReadInfo: testAccess.ReadInfo}))
		}},
		{"acl_change", func(w io.Writer, f Format) error {
			return WriteACLChange(w, f, ACLChange{
				RemovedRules: testAccess.Rules[1:2], AddedRules: []admin.AccessRule{},
				PermissionLosses: []acledit.PermissionLoss{{
					Principal: "team-a", HeldLocks: []string{"/team-a/1", "/team-a/2", "/team-a/3", "/team-a/4"},
					AwaitedLocks: []string{"/team-a/5"}, LosesAllPermissions: true,
				}},
			})
		}},
		{"acl_change_bounds", func(w io.Writer, f Format) error {
			return WriteACLChange(w, f, ACLChange{
				Changed: true, AddedRules: []admin.AccessRule{}, RemovedRules: []admin.AccessRule{},
				RemovedQuotas:      []admin.Quota{{Principal: "ci", Locks: 5}},
				AddedQuotas:        []admin.Quota{{Principal: "ci", Locks: 50, Requests: 2000, PriorityBelow: 1}, {Namespace: "/", Locks: 7}},
				RevokedCredentials: []admin.RevokedCertificate{{Principal: "ann", IssuedBefore: testNoon}, {Serial: "91"}, {Password: "3f9a0c51d27e"}},
			})
		}},
		{"acl_test", func(w io.Writer, f Format) error {
			return WritePermissionTest(w, f,
				PermissionTest{
					Principal: "team-a", Permission: admin.PermissionValue, Path: "/team-a/1", Allowed: true, GrantingRule: testAccess.Rules[1],
				})
		}},
		{"acl_test_no", func(w io.Writer, f Format) error {
			return WritePermissionTest(w, f, PermissionTest{Principal: "team-b", Permission: admin.PermissionValue, Path: "/team-a/1"})
		}},
		{"status_waits", func(w io.Writer, f Format) error {
			wiped := newTestNode("n3", "follower", 0)
			wiped.Status.ClusterID, wiped.Status.JoinWaitReason = "", "n3 has an empty disk"
			wiped.Status.Problems.Add(health.NodeNotJoined, wiped.Node, wiped.Status.JoinWaitReason, "")
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{newTestNode("n1", "leader", 98), newTestNode("n2", "follower", 98), wiped}))
		}},
		{"status_restored", func(w io.Writer, f Format) error {
			first := newTestNode("n1", "follower", 98)
			first.Status.Members = []client.Member{{Node: "n1", Voter: true}}
			first.Status.JoinWaitReason = "n1 has begun a new epoch, and serves as soon as 2 of its members have the data: start n2 and n3"
			first.Status.Problems.Add(health.NodeNotJoined, first.Node, first.Status.JoinWaitReason, "")
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{first}))
		}},
		{"status_removed", func(w io.Writer, f Format) error {
			leader := newTestNode("n1", "leader", 98)
			leader.Status.Members = []client.Member{{Node: "n1", Voter: true}, {Node: "n2", Voter: true}}
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{leader, newUnreachableNode("n2"), newTestNode("n3", "candidate", 90)}))
		}},
		{"status_not_formed", func(w io.Writer, f Format) error {
			first := newTestNode("n1", "follower", 0)
			first.Status.ClusterID, first.Status.JoinWaitReason = "", "n1 waits for n2"
			first.Status.Problems.Add(health.NodeNotJoined, first.Node, first.Status.JoinWaitReason, "")
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{first, newUnreachableNode("n2")}))
		}},
		{"history", func(w io.Writer, f Format) error {
			return WriteHistory(w, f, testHistory, HistoryOptions{Prefix: "/", Since: testNoon.Add(-time.Hour), TimeZone: time.UTC})
		}},
		{"history_of_one_lock", func(w io.Writer, f Format) error {
			one := admin.History{Records: testHistory.Records[:2], Gaps: testHistory.Gaps[:1], Nodes: testHistory.Nodes[:1]}
			return WriteHistory(w, f, &one, HistoryOptions{Prefix: "/deploy", TimeZone: time.UTC})
		}},
		{"history_none", func(w io.Writer, f Format) error {
			none := admin.History{Records: []admin.HistoryRecord{}, Gaps: []admin.HistoryGap{{FromStart: true}}, Nodes: testHistory.Nodes[:1]}
			return WriteHistory(w, f, &none, HistoryOptions{Prefix: "/deploy", TimeZone: time.UTC})
		}},
		{"config", func(w io.Writer, f Format) error { return WriteConfig(w, f, testConfig) }},
		{"config_unusable", func(w io.Writer, f Format) error {
			return WriteConfig(w, f, ClientConfig{Clusters: []ConfiguredCluster{}, ErrorMessage: "no cluster is known"})
		}},
		{"status_nobody", func(w io.Writer, f Format) error {
			return WriteStatus(w, f, NewClusterStatus([]NodeStatus{newUnreachableNode("n1")}))
		}},
		{"event_granted", event(client.Event{
			Position: pos, Kind: client.EventGranted, Time: 5 * logTimeSecond, Path: "/a", Session: 7, Owner: 1 << 32,
			Mode: client.ModeExclusive, Token: 9, Floor: 8, HoldCount: 1, Waiter: 4, ExpiresAt: 65 * logTimeSecond,
		})},
		{"event_leadership", event(client.Event{Position: pos, Kind: client.EventLeadershipBegan, Node: "n2", Term: 4})},
		{"event_ended", event(client.Event{
			Position: pos, Kind: client.EventGrantEnded, Path: "/a", Session: 7, Mode: client.ModeShared, Token: 9, Reason: client.EndSessionExpired,
		})},
		{"event_value", event(client.Event{
			Position: pos, Kind: client.EventValueSet, Path: "/a", Session: 7, Token: 9, Value: &client.Value{Data: []byte("node 3"), Version: 10},
		})},
		{"event_listing", event(client.Event{Position: pos, Kind: client.EventListing, Locks: testLocks.Locks})},
		{"gap", func(w io.Writer, f Format) error {
			return WriteWatchGap(w, f, &client.CompactedError{OldestPosition: newPosition(40, 0), Locks: testLocks.Locks[1:2], Position: pos})
		}},
	} {
		for _, format := range FormatNames() {
			t.Run(c.name+"/"+format, func(t *testing.T) {
				var b bytes.Buffer
				err := c.write(&b, Format(format))
				if nothing := new(EmptyResultError); errors.As(err, &nothing) {
					require.Empty(t, b.String(), "scripts take it for an entry")
					b.WriteString("on standard error: " + nothing.Error())
				} else {
					require.NoError(t, err)
				}
				file := filepath.Join("testdata", c.name+"."+format)
				if *updateGolden {
					require.NoError(t, os.WriteFile(file, b.Bytes(), 0o644))
				}
				want, err := os.ReadFile(file)
				require.NoError(t, err, "run the test with -update to make it")
				assert.Equal(t, string(want), b.String())
			})
		}
	}
}

func TestFormatDuration(t *testing.T) {
	for _, c := range []struct {
		d    time.Duration
		want string
	}{
		{-time.Second, "0s"},
		{0, "0ms"},
		{350 * time.Millisecond, "350ms"},
		{2 * time.Second, "2s"},
		{2340 * time.Millisecond, "2.3s"},
		{45*time.Second + 300*time.Millisecond, "45s"},
		{75 * time.Second, "1m15s"},
		{2 * time.Minute, "2m"},
		{93 * time.Minute, "1h33m"},
		{49 * time.Hour, "2d1h"},
	} {
		t.Run(c.want, func(t *testing.T) { assert.Equal(t, c.want, formatDuration(c.d)) })
	}
}

func TestOutputFlagParsesFormats(t *testing.T) {
	cmd := new(cobra.Command)
	got, set := AddOutputFlag(cmd), cmd.Flag("output").Value.Set
	for _, f := range FormatNames() {
		require.NoError(t, set(f))
		assert.Equal(t, f, string(*got))
	}
	require.ErrorContains(t, set("jsn"), `did you mean "json"?`)
}

// A deposed leader that still claims leadership must not be shown as the leader.
func TestHighestTermLeaderWins(t *testing.T) {
	old, current := newTestNode("n1", "leader", 90), newTestNode("n2", "leader", 95)
	current.Status.Term = 5
	for _, nodes := range [][]NodeStatus{{old, current}, {current, old}} {
		assert.Equal(t, "n2", NewClusterStatus(nodes).Leader)
	}
}

func newPosition(index uint64, n uint32) client.Position {
	p, err := client.ParsePosition(fmt.Sprintf("%d.%d", index, n))
	if err != nil {
		panic(err)
	}
	return p
}

// Client labels must not inject newlines or terminal control sequences.
func TestUntrustedTextIsEscaped(t *testing.T) {
	sessions := []inspect.SessionInfo{{Session: 11, Label: "eva\n\x1b[31m"}}
	var out bytes.Buffer
	require.NoError(t, writeSessions(&out, FormatTable, SessionsPage{Sessions: sessions}))
	assert.Equal(t, 2, strings.Count(out.String(), "\n"))
	x := &inspect.Explanation{Sessions: sessions, Lock: client.LockInfo{Path: "/a", Holders: []client.GrantInfo{{Session: 11}}}}
	assert.Contains(t, FormatLockHolder(x), `eva\n\x1b[31m`)
	assert.NotContains(t, out.String()+FormatLockHolder(x), "\x1b")
}

func TestPrintedACLCanBeParsed(t *testing.T) {
	for _, format := range []Format{FormatYAML, FormatJSON} {
		var b bytes.Buffer
		require.NoError(t, WriteACL(&b, format, NewACLOutput(&testAccess)))
		got, version, err := acledit.ParseFile(b.Bytes())
		require.NoError(t, err)
		assert.Equal(t, testAccess.ACL, got)
		assert.Equal(t, testAccess.Version, version)
	}
}

// Operators need wall-clock times to correlate events with other logs.
func TestLogTimesIncludeWallClockTime(t *testing.T) {
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	text := string(insertWallTimes([]byte("{\n  \"granted_at_ns\": 25000000000,\n  \"time_ns\": 0,\n"+
		"  \"ttl_ns\": 5,\n  \"label\": \"\\n  \\\"granted_at_ns\\\": 1\"\n}"), newLogTimeConverter(20*logTimeSecond, noon)))
	assert.JSONEq(t, `{"granted_time":"2026-03-01T12:00:05Z","granted_at_ns":25000000000,"time":"2026-03-01T11:59:40Z","time_ns":0,`+
		`"ttl_ns":5,"label":"\n  \"granted_at_ns\": 1"}`, text)
	var b bytes.Buffer
	require.NoError(t, WriteEvent(&b, FormatTable, client.Event{Kind: client.EventGranted, Path: "/a", WallTime: noon}))
	assert.Contains(t, b.String(), noon.Local().Format("2006-01-02T15:04:05.000"))
}

func TestSessionsAreSummedForEachPrincipal(t *testing.T) {
	l := SessionsPage{Sessions: []inspect.SessionInfo{
		{Principal: "a", RequestsPerSecond: 2, Grants: 1},
		{Principal: "b", RequestsPerSecond: 40},
		{Principal: "a", RequestsPerSecond: 1, Grants: 2},
	}}
	sums := map[string]PrincipalTotals{}
	addToPrincipalTotals(sums, l.Sessions)
	assert.Equal(t,
		[]PrincipalTotals{
			{Principal: "b", SessionCount: 1, RequestsPerSecond: 40}, {Principal: "a", SessionCount: 2, RequestsPerSecond: 3, GrantCount: 3},
		}, sortByRequestRate(sums))
}
