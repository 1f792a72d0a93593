//go:build unix

package conformance

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/members"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// listMembers returns the group in the format of the `members` operation.
func (s *scenario) listMembers(group string) string {
	s.Helper()
	all, err := members.List(s.Context(), s.observerClient, group)
	require.NoError(s, err)
	var words []string
	for _, m := range all {
		words = append(words, m.Name+"="+string(m.Data))
	}
	return strings.Join(words, " ")
}

func (s *scenario) awaitMembers(group, want string) {
	s.Helper()
	harness.Eventually(s.T, "the members "+want, func() bool { return s.listMembers(group) == want })
}

// expectViews requires that these are the next views that a `group` call reports.
func expectViews(watcher *DriverCall, views ...string) {
	watcher.client.t.Helper()
	for _, want := range views {
		require.Equal(watcher.client.t, "view "+want, watcher.NextEvent())
	}
}

func TestGroupViewsReportEachChange(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		s.setValue("/group/note", "permanent")
		b := c.MustAcquire("join /group name=b data=1")
		watcher := c.StartCall("group /group")
		expectViews(watcher, "1 +b b=1")
		c.MustAcquire("elect /group/.leader name=hidden")
		c.MustAcquire("elect /group/sub/leader name=hidden")
		a := c.MustAcquire("join /group name=a data=2 strict")
		b.StartFollowUpCall("write value=3").Expect("ok")
		require.Equal(s, "a=2 b=3", c.MustCall("members /group"))
		a.StartFollowUpCall("withdraw").Expect("ok")
		require.Len(s, s.listHolders("/group/a"), 1, "a withdrawn member keeps its name")
		a.Release()
		b.Release()
		expectViews(watcher, "2 +a a=2 b=1", "2 ~b a=2 b=3", "1 -a b=3", "0 -b")
		s.awaitReleased("/group/a")
		s.awaitReleased("/group/b")
	})
}

func TestGroupRejectsBadNames(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		for _, args := range []string{"name=.gate data=1", "name=a/b data=1", "name= data=1", "name=a data="} {
			c.StartCall("join /group %s", args).Expect("error Rejected")
		}
		first := c.MustAcquire("join /group name=a data=1")
		c.StartCall("join /group name=a data=2 wait=0.2").Expect("error NotAcquired name_in_use")
		canceled := c.StartCall("join /group name=a data=2")
		s.awaitWaiters("/group", 1)
		canceled.StartFollowUpCall("cancel")
		canceled.Expect("error Canceled")
		s.awaitWaiters("/group", 0)
		second := c.StartCall("join /group name=a data=3")
		s.awaitWaiters("/group", 1)
		first.Release()
		require.Greater(s, second.WaitHeld().Token, first.Token)
		require.Equal(s, "a=3", s.listMembers("/group"))
	})
}

func TestGroupFreezeBlocksJoinsAndLeaves(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		leaving, withdrawing := c.MustAcquire("join /group name=a data=1"), c.MustAcquire("join /group name=b data=1")
		freeze := c.StartCall("freeze /group")
		require.Equal(s, "a=1 b=1", freeze.Expect("members"))
		freeze.WaitHeld()

		c.StartCall("join /group name=late data=1 wait=0.3").Expect("error NotAcquired")
		s.awaitReleased("/group/late")
		joining := c.StartCall("join /group name=c data=1")
		leaving.StartFollowUpCall("release")
		s.awaitWaiters("/group/.gate", 2)
		withdrawing.StartFollowUpCall("withdraw").Expect("ok")
		withdrawing.Release()
		time.Sleep(2500 * time.Millisecond) // longer than the first round of waiting for the gate
		require.Equal(s, "a=1", s.listMembers("/group"))
		leaving.RequirePending()

		freeze.Release()
		joining.WaitHeld()
		leaving.Expect("ok")
		require.Equal(s, "c=1", s.listMembers("/group"))
	})
}

// The request for the whole group waits for the member, whose request for the gate queues behind it.
func TestGroupLeaveDoesNotDeadlockWithLockOnGroup(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		member, whole := c.MustAcquire("join /group name=a data=1"), c.StartCall("lock /group")
		s.awaitWaiters("/group", 1)
		member.Release()
		whole.WaitHeld()
	})
}

func TestGroupMemberEndsWhenRevokedOrClosed(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		for _, args := range []string{"", "strict"} {
			member := c.MustAcquire("join /group name=a data=1 %s", args)
			s.revokeGrant("/group/a", member)
			member.WaitLost()
			member.StartFollowUpCall("check").Expect("error LockLost")
			s.awaitMembers("/group", "")
			if args == "strict" {
				s.requireStaysHeld("/group/a")
			}
			member.Release()
			s.awaitReleased("/group")
		}
		member := c.MustAcquire("join /group name=b data=1")
		c.StartCall("close")
		member.WaitLost()
		s.awaitReleased("/group")
	})
}

func TestGroupMemberSurvivesOutage(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=6")
		member, strict := c.MustAcquire("join /group name=a data=1 status"), c.MustAcquire("join /group name=b data=1 strict")
		ordinary := c.MustAcquire("lock /ordinary")
		s.cluster.Nodes[0].Kill(s.T)
		member.Expect("away")
		strict.WaitLost()
		ordinary.WaitLost()
		time.Sleep(6 * time.Second)
		s.cluster.Nodes[0].Start(s.T)

		member.Expect("back")
		member.StartFollowUpCall("check").Expect("ok")
		ordinary.StartFollowUpCall("check").Expect("error LockLost")
		s.awaitMembers("/group", "a=1")
		require.Equal(s, client.Token(member.Token), s.listHolders("/group/a")[0].Token, "the member never left")
		require.Len(s, s.listHolders("/group/b"), 1, "a strict member keeps its name until it leaves")
		member.StartFollowUpCall("write value=2").Expect("ok")
		require.Equal(s, "a=2", s.listMembers("/group"))
		require.NotRegexp(s, "still held.*/group/a|/group/a.*still held", c.LogOutput())

		freeze := c.StartCall("freeze /group")
		freeze.Expect("members")
		member.StartFollowUpCall("release")
		s.awaitWaiters("/group/.gate", 1)
		freeze.WaitHeld().Release()
		member.Expect("ok")
	})
}

func TestGroupMemberRejoinsUnlessNameIsTaken(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c := s.openClient("ttl=4", net.clientEnv...)
		rejoining, replaced := c.MustAcquire("join /group name=a data=1"), c.MustAcquire("join /group name=b data=1")
		withdrawn := c.MustAcquire("join /group name=c data=1")
		rejoining.StartFollowUpCall("write value=2").Expect("ok")
		withdrawn.StartFollowUpCall("withdraw").Expect("ok")
		net.partition()
		s.awaitReleased("/group")
		_, err := members.Join(s.Context(), s.observerClient, "/group", "b", []byte("successor"))
		require.NoError(s, err)
		net.heal()

		replaced.WaitLost()
		replaced.Release()
		s.awaitMembers("/group", "a=2 b=successor")
		rejoining.StartFollowUpCall("check").Expect("ok")
		rejoining.Release()
		withdrawn.Release()
		require.Equal(s, "b=successor", s.listMembers("/group"))
		require.Len(s, s.listHolders("/group"), 1)
	})
}

func TestGroupSurvivesRestore(t *testing.T) {
	testenv.SkipIfShort(t, "restores a backup")
	runScenario(t, func(s *scenario) {
		node, file := s.cluster.Nodes[0], s.TempDir()+"/backup"
		c := s.openClient("ttl=6")
		member := c.MustAcquire("join /group name=a data=saved")
		s.mustRunCLI("backup save " + file)
		member.StartFollowUpCall("write value=latest").Expect("ok")
		c.MustAcquire("join /group name=b data=latest")

		node.Kill(s.T)
		s.cluster.WipeNodeData(s.T, node)
		s.cluster.RestoreBackup(s.T, node.Name, file)
		node.Start(s.T)
		s.awaitMembers("/group", "a=latest b=latest")
		member.StartFollowUpCall("check").Expect("ok")
	})
}

func TestGroupSurvivesMove(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		c := s.openClient("")
		member, watcher := c.MustAcquire("join /app/group name=a data=1"), c.StartCall("group /app/group")
		expectViews(watcher, "1 +a a=1")
		s.mustRunCLI("routes move /app --to b --revoke")
		s.awaitMembers("/app/group", "a=1")
		c.MustAcquire("join /app/group name=b data=1")
		for event := ""; !strings.HasSuffix(event, " a=1 b=1"); {
			event = watcher.Expect("view")
		}
		member.StartFollowUpCall("check").Expect("ok")
		member.Release()
		expectViews(watcher, "1 -a b=1")
	})
}

func TestGroupMemberIsNamedInErrors(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		c.MustAcquire("join /workers name=web1 data=1")
		message := c.StartCall("set /workers value=plan").Expect("error NotAcquired held")
		require.Contains(s, message, "/workers/web1")
		require.Contains(s, message, "sibling")
		require.Contains(s, c.StartCall("lock /workers wait=0").Expect("error NotAcquired held"), "/workers/web1")
		require.Contains(s, c.StartCall("lease /workers ttl=10 wait=0").Expect("error NotAcquired held"), "/workers/web1")
		require.Contains(s, c.StartCall("lock /workers/web1/task wait=0").Expect("error NotAcquired held"), "lock on /workers/web1")
		if s.language.Name != "go" { // it returns at the wait limit, without looking up the holder
			require.Contains(s, c.StartCall("lock /workers wait=0.2").Expect("error NotAcquired timed_out"), "/workers/web1")
		}
	})
}
