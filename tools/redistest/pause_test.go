package redistest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// Jedis does not check a pooled connection before it uses it, and does not retry a failed unlock.
func TestShedLockUnlocksOnIdleConnectionAfterPause(t *testing.T) {
	if !hasMaven() {
		t.Skip("needs Maven")
	}
	c := startLockstep(t)
	leaderIndex := c.leaderIndex()
	leader, follower := c.servers[leaderIndex], c.servers[(leaderIndex+1)%len(c.servers)]
	port := startDriver(t, "java", javaArgs(t, "jedis", "--spring.data.redis.url=redis://"+follower.address)...)
	f := newJavaFixture(t, port, "shedlock-safe", newGoRedisClient(t, leader.address))
	require.Equal(t, "yes", f.first.send("take", f.name, hourMillis))

	quarantinesEnded := func() int { return strings.Count(follower.process.Output(), "no more Redis commands from the pause") }
	endedBefore := quarantinesEnded()
	thaw := freezeServer(t, c, follower)
	time.Sleep(2500 * time.Millisecond)
	thaw()
	harness.Eventually(t, "the end of the quarantine", func() bool { return quarantinesEnded() > endedBefore })
	require.Equal(t, "yes", f.first.send("free"))
	require.Equal(t, "yes", f.second.send("take", f.name, hourMillis))
}

// A frozen VM drops packets, so it receives the unlock seconds after it has resumed.
func TestRetransmittedUnlockIsNotExecuted(t *testing.T) {
	if rerunInNetworkNamespace(t) {
		return
	}
	c := startLockstep(t)
	leaderIndex := c.leaderIndex()
	leader, follower := newGoRedisClient(t, c.servers[leaderIndex].address), c.servers[(leaderIndex+1)%len(c.servers)]
	conn, err := net.Dial("tcp", follower.address)
	require.NoError(t, err)
	defer conn.Close()
	replies := bufio.NewReader(conn)
	fmt.Fprint(conn, "SET job me NX\r\n")
	reply, err := replies.ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "+OK\r\n", reply)

	rule := []string{"INPUT", "-p", "tcp", "--dport", portOf(follower.address), "-j", "DROP"}
	mustRun(t, "iptables", append([]string{"-A"}, rule...)...)
	thaw := freezeServer(t, c, follower)
	fmt.Fprint(conn, "DELEX job IFEQ me\r\n")
	require.NoError(t, leader.Del(t.Context(), "job").Err())
	require.True(t, leader.SetNX(t.Context(), "job", "me", 0).Val())
	time.Sleep(7500 * time.Millisecond) // Linux retransmits after about 7 and 14 seconds
	thaw()
	mustRun(t, "iptables", append([]string{"-D"}, rule...)...)

	require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	reply, err = replies.ReadString('\n')
	require.ErrorIs(t, err, io.EOF, reply)
	require.Equal(t, "me", leader.Get(t.Context(), "job").Val())
}

// go-redis resends a command after some errors. A resent SET NX would report the caller's own lock as taken.
func TestGoRedisDoesNotResendAfterUnknownOutcome(t *testing.T) {
	c := startLockstep(t)
	leader := c.servers[c.leaderIndex()]
	client := newGoRedisClient(t, leader.address)
	require.NoError(t, client.SetNX(t.Context(), "warm-up", "me", time.Second).Err())
	defer partitionServer(t, c, leader)()
	err := client.SetNX(t.Context(), "job", "me", time.Hour).Err()
	require.ErrorContains(t, err, "may have taken effect") // a resent command would fail with LOADING
}

// rerunInNetworkNamespace runs the test in a child process that has its own network. It returns false in that process.
func rerunInNetworkNamespace(t *testing.T) bool {
	t.Helper()
	const marker = "LOCKSTEP_TEST_IN_NAMESPACE"
	if os.Getenv(marker) != "" {
		mustRun(t, "ip", "link", "set", "lo", "up")
		return false
	}
	if out, err := exec.Command("unshare", "--net", "iptables", "-L").CombinedOutput(); err != nil {
		t.Skipf("needs root, unshare and iptables: %s", out)
	}
	mustRun(t, "env", marker+"=1", "unshare", "--net", os.Args[0], "-test.run=^"+t.Name()+"$")
	return true
}

func mustRun(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}
