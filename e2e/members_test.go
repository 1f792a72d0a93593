//go:build unix

package e2e

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

func membersByName(t *testing.T, c *harness.Cluster) map[string]admin.MemberInfo {
	t.Helper()
	code, out := c.RunCLI(t, "members", "-o", "json")
	require.Zero(t, code, out)
	var list struct{ Members []admin.MemberInfo }
	require.NoError(t, json.Unmarshal([]byte(out), &list))
	all := map[string]admin.MemberInfo{}
	for _, m := range list.Members {
		all[m.Node] = m
	}
	return all
}

// Recover a wiped node by following the instructions that it logs.
func TestWipedNodeIsReplaced(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	leader := c.WaitLeader(t)
	wiped, other := c.Followers(leader)[0], c.Followers(leader)[1]
	code, out := c.RunCLI(t, "set", "/config", "precious")
	require.Zero(t, code, out)
	disk := membersByName(t, c)[wiped.Name].DiskID

	wiped.Kill(t)
	c.WipeNodeData(t, wiped)
	wiped.Start(t)
	var status *admin.Status
	harness.Eventually(t, "the node to say what to do", func() bool {
		status = c.NodeStatus(wiped)
		return status != nil && containsAll(status.JoinWaitReason, "lockstep members replace "+wiped.Name)
	})
	assert.Empty(t, status.ClusterID)
	code, out = c.RunCLI(t, "status", "--wait", "1ms")
	assert.Equal(t, 69, code, out)
	assert.Contains(t, out, "not all members are healthy and up to date after 1ms: "+wiped.Name)
	code, out = c.RunCLI(t, "members", "replace", wiped.Name)
	require.Zero(t, code, out)
	assert.Contains(t, out, wiped.Name+" has rejoined with its new disk.")
	harness.Eventually(t, "the history to say who replaced the disk, and on which machine", func() bool {
		h := queryAuditHistory(t, c, "--action", "members-changed")
		return len(h.Records) == 1 && h.Records[0].Host != "" && strings.HasSuffix(h.Records[0].Client, "] members")
	})
	c.WaitCaughtUp(t, wiped)
	m := membersByName(t, c)[wiped.Name]
	assert.True(t, m.Voter && m.Connected && !m.Joining, m)
	assert.NotEqual(t, disk, m.DiskID)

	// The new disk counts towards the quorum, and has all data.
	other.Kill(t)
	code, out = c.RunCLI(t, "get", "/config")
	require.Zero(t, code, out)
	assert.Equal(t, "precious", out)
	code, out = c.RunCLI(t, "members", "remove", wiped.Name)
	assert.Equal(t, 75, code, out)
	assert.Contains(t, out, "the cluster would lose its quorum")
}

// Restart a node at a new address while its configuration still has the original member list.
func TestInitialMemberChangesAddress(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	moved := c.Followers(c.WaitLeader(t))[0]
	file := filepath.Join(c.DataDir, moved.Name, "node.yaml")
	config, err := os.ReadFile(file)
	require.NoError(t, err)
	to := harness.FreeAddress(t)
	changed := strings.Replace(string(config), "\nlisten: "+moved.Address+"\n", "\nlisten: "+to+"\n", 1)
	require.NotEqual(t, string(config), changed)
	require.NoError(t, os.WriteFile(file, []byte(changed), 0o600))
	code, out := c.RunCLI(t, "members", "set-address", moved.Name, to)
	require.Zero(t, code, out)
	moved.Kill(t)
	moved.Address = to
	moved.Start(t)
	c.WaitCaughtUp(t, moved)
}

func TestMembersAddReplaceTransferAndRemove(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	fourth := c.NewSpareNode(t)
	add := c.StartCLI(t, "members", "add", fourth.Name, fourth.Address)
	add.WaitLineWithPrefix(t, "Waiting for n4 to start")
	m := membersByName(t, c)[fourth.Name]
	assert.True(t, m.Joining && !m.Voter && !m.Connected && m.DiskID == "", m)
	fourth.Start(t)
	require.Zero(t, add.Wait(t), add.Output())
	add.WaitLineWithPrefix(t, "n4 is now a voter.")
	c.WaitCaughtUp(t, fourth)
	assert.Equal(t, c.NodeStatus(c.WaitLeader(t)).ClusterID, c.NodeStatus(fourth).ClusterID)

	// n4 is permanently lost, and n5 replaces it.
	fourth.Kill(t)
	fifth := c.NewSpareNode(t)
	fifth.Start(t)
	code, out := c.RunCLI(t, "members", "replace", fourth.Name, fifth.Name, fifth.Address)
	require.Zero(t, code, out)
	assert.Contains(t, out, "n5 is now a voter.")
	code, out = c.RunCLI(t, "members", "transfer", fifth.Name)
	require.Zero(t, code, out)
	assert.Equal(t, "n5 is now the leader of cluster dev.", out)
	code, out = c.RunCLI(t, "members", "remove", fifth.Name)
	require.Zero(t, code, out)
	assert.Len(t, membersByName(t, c), 3)
}

// TestClusterRecoversFromOneDisk follows the steps of an operator who has lost two of three disks.
func TestClusterRecoversFromOneDisk(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	leader := c.WaitLeader(t)
	code, out := c.RunCLI(t, "set", "/config", "precious")
	require.Zero(t, code, out)
	clusterID := c.NodeStatus(leader).ClusterID
	lockstepd := func(args ...string) (int, string) {
		args = append([]string{"recover", "--config", filepath.Join(c.DataDir, leader.Name, "node.yaml")}, args...)
		p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: args})
		return p.Wait(t), p.Output()
	}
	code, out = lockstepd("--accept-loss")
	assert.Equal(t, 75, code, out)
	leader.Kill(t)
	code, out = lockstepd("--accept-loss")
	assert.Equal(t, 78, code, out)
	assert.Contains(t, out, "a majority of the voters is still available")

	lost := c.Followers(leader)
	for _, n := range lost {
		n.Kill(t)
		c.WipeNodeData(t, n)
	}
	code, out = lockstepd()
	require.Zero(t, code, out)
	assert.Contains(t, out, "Nothing has been changed")
	code, out = lockstepd("--accept-loss")
	require.NotZero(t, code, out)
	assert.Contains(t, out, "add --old-cluster-stopped")
	seenToken := uint64(time.Now().AddDate(0, 0, 10).Unix()) << 21 // as if issued by a clock that was ten days ahead
	code, out = lockstepd("--accept-loss", "--old-cluster-stopped", "--above-token", strconv.FormatUint(seenToken, 10))
	require.Zero(t, code, out)
	leader.Start(t)
	c.WaitCaughtUp(t, leader)
	assert.NotEqual(t, clusterID, c.NodeStatus(leader).ClusterID)
	code, out = c.RunCLI(t, "lock", "/job", "--", "printenv", "LOCKSTEP_TOKEN")
	require.Zero(t, code, out)
	assert.Greater(t, mustParseUint(t, out), seenToken)
	for _, n := range lost {
		n.Start(t)
		code, out = c.RunCLI(t, "members", "add", n.Name, n.Address)
		require.Zero(t, code, out)
	}
	leader.Kill(t)
	code, out = c.RunCLI(t, "get", "/config")
	require.Zero(t, code, out)
	assert.Equal(t, "precious", out)

	lost[0].Kill(t)
	code, out = c.RunCLI(t, "members", "remove", leader.Name, "--timeout", "3s")
	assert.Equal(t, 69, code, out)
	assert.Contains(t, out, "membership changes require a quorum")
}

// Interrupting the command stops it from waiting but does not cancel the change.
func TestInterruptedMembersAddStillCompletes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	second := c.NewSpareNode(t)
	add := c.StartCLI(t, "members", "add", second.Name, second.Address)
	add.WaitLineWithPrefix(t, "Waiting for n2 to start")
	add.Signal(t, 2)
	assert.Equal(t, 130, add.Wait(t))
	add.WaitLineWithPrefix(t, "lockstep: the change will complete in the background")
	harness.Eventually(t, "the history to say who added n2, and on which machine", func() bool {
		h := queryAuditHistory(t, c, "--action", "members-changed")
		return len(h.Records) == 1 && h.Records[0].Host != "" && strings.HasSuffix(h.Records[0].Client, "] members")
	})
	status := c.StartCLI(t, "status", "--wait", "1m", "--verbose")
	status.WaitLineWithPrefix(t, "time=") // it is connected
	status.Signal(t, 2)
	assert.Equal(t, 130, status.Wait(t))
	assert.NotContains(t, status.Output(), "no node is responding")
	second.Start(t)
	harness.Eventually(t, "the vote of n2", func() bool { return membersByName(t, c)[second.Name].Voter })
}

func TestStatusInterruptedWhileConnectingReportsNoOutage(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	stalled, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer stalled.Close()
	require.NoError(t, stalled.SetDeadline(time.Now().Add(time.Minute)))
	status := c.StartCLI(t, "status", "--endpoints", stalled.Addr().String(), "--transport", "tcp", "--timeout", "1m")
	conn, err := stalled.Accept()
	require.NoError(t, err, status.Output())
	defer conn.Close()
	status.Signal(t, 2)
	assert.Equal(t, 130, status.Wait(t))
	assert.NotContains(t, status.Output(), "DOWN")
}

// A command may start on a follower, switch to the leader during the change, and retry there.
func TestMembershipChangesAreRecorded(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	leader := c.WaitLeader(t)
	follower, spare := c.Followers(leader)[0].Name, c.NewSpareNode(t)
	var want []string
	change := func(record string, args ...string) {
		code, out := c.RunCLI(t, append([]string{"members"}, args...)...)
		require.Zero(t, code, out)
		want = append(want, record)
	}
	for range 5 {
		change("replace "+follower+" -> "+spare.Name+" at "+spare.Address, "replace", follower, spare.Name, spare.Address, "--no-wait")
		change("remove "+spare.Name, "remove", spare.Name)
	}
	change("demote "+follower, "demote", follower)
	change("promote "+follower, "promote", follower)
	change("transfer "+leader.Name+" -> "+follower, "transfer", follower)
	harness.Eventually(t, "a record of each change", func() bool {
		var got []string
		for _, r := range queryAuditHistory(t, c, "--action", "members-changed").Records {
			got = append(got, r.Reason)
		}
		slices.Reverse(got)
		return slices.Equal(want, got)
	})
}

// Members cannot connect to a node with a certificate from another CA. The waiting command must report this.
func TestMembersAddReportsUntrustedNodeCertificate(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "waits for timeouts")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	untrusted := c.NewSpareNode(t)
	other, valid := t.TempDir(), certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}
	require.NoError(t, pki.InitCA(other, "other", valid))
	ca, err := pki.ReadCA(other)
	require.NoError(t, err)
	dir := filepath.Join(c.DataDir, untrusted.Name)
	for _, name := range []string{pki.CAFile, pki.NodeCertFile, pki.NodeKeyFile} {
		require.NoError(t, os.Remove(filepath.Join(dir, name)))
	}
	require.NoError(t, pki.IssueNode(ca, dir, untrusted.Name, nil, valid))
	untrusted.Start(t)
	add := c.StartCLI(t, "members", "add", untrusted.Name, untrusted.Address)
	assert.Contains(t, add.WaitLineWithPrefix(t, "n2 is running, but cannot join"), "unknown certificate authority")
	add.Signal(t, 2)
	assert.Equal(t, 130, add.Wait(t))
}
