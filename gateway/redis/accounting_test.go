package redis

import (
	"io"
	"net"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// sendConcurrently sends each command over a new connection without reading the replies.
func (fix *fixture) sendConcurrently(principal string, commands []string) (all []*testClient) {
	for i, command := range commands {
		all = append(all, fix.dial(principal, "n1"))
		all[i].send(encodeCommands(command))
	}
	synctest.Wait()
	return all
}

// exhaustCPUShare uses up a principal's CPU share for the next two seconds.
func (fix *fixture) exhaustCPUShare(principal string) {
	caller, err := fix.Node("n1").AdmitGatewayClient(transport.Peer{Principal: principal})
	require.NoError(fix.t, err)
	defer caller.Close()
	for range 3 {
		caller.RunThrottled(fix.t.Context(), func() time.Duration { return 100 * time.Millisecond })
	}
}

func TestHeavyScriptsShareOneCPUBudgetPerPrincipal(t *testing.T) {
	for _, script := range []string{"while true do end", strings.Repeat(" ", 20_000)} { // 8 ms each
		withFixture(t, func(t *testing.T, b *fixture) {
			b.exhaustCPUShare("a")
			clock.Sleep(time.Second)
			all, ran := b.sendConcurrently("a", numberedCopies(50, "EVAL `"+script+" --#` 0")), 0
			require.Zero(t, measureDuration(func() { require.Equal(t, "$-1", b.dial("b", "n1").do("EVAL `for i = 1, 1e4 do end` 0")) }))
			require.LessOrEqual(t, measureDuration(func() {
				for _, c := range all {
					if !strings.HasPrefix(c.receive(), "-TRYAGAIN") {
						ran++
					}
				}
			}), commandTimeout)
			require.InDelta(t, 7, ran, 1)
		})
	}
}

func TestLockCommandsBypassCPUThrottling(t *testing.T) {
	const takeAll = "EVAL `for _, k in ipairs(KEYS) do redis.call('exists', k) redis.call('set', k, 'v', 'px', 9999) end` 16 "
	withFixture(t, func(t *testing.T, b *fixture) {
		b.exhaustCPUShare("a")
		c := b.dial("a", "n1")
		require.Less(t, measureDuration(func() {
			for _, command := range []string{
				"SET k# 40*v NX PX 9999", "SET k0 40*w NX PX 9999", "EVAL " + releaseScript + " 1 k0 40*w", "EVAL " + releaseScript + " 1 k# 40*v",
			} {
				require.NotContains(t, strings.Join(c.pipeline(numberedCopies(1000, command)...), ""), "TRYAGAIN")
			}
			for _, own := range numberedCopies(30, "EVAL `return redis.call('get', 'k') == 'token #'` 0") {
				c.doEach("PING", own, takeAll+strings.Join(numberedCopies(16, "k#"), " "))
			}
		}), time.Second)
	})
}

func TestNonLockWorkIsCPUThrottled(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`rules {principal: "endless" path: "/elsewhere" permissions: 1}`, "") // without any permission, it would be rejected
		for principal, bytes := range map[string]string{
			"pings":    encodeCommands(numberedCopies(1000, "PING")...),
			"rejected": encodeCommands(numberedCopies(10, "EVAL `for i = 1, 1000 do end redis.call('get', 'k')` 0")...),
			"inline":   strings.Repeat(strings.Repeat(" ", 200)+"\n", 3),
			"memory":   encodeCommands("EVAL `local s = ('x'):rep(9e4)` 0"),
			"endless":  "*1\r\n$100000\r\n" + strings.Repeat("x", 100_000) + "\r\n",
		} {
			b.exhaustCPUShare(principal)
			c := b.dial(principal, "n1")
			c.send(bytes + "QUIT\r\n")
			require.Greater(t, measureDuration(func() { io.Copy(io.Discard, c) }), time.Second, principal)
		}
	})
}

func TestCommandsWaitForRequestQuota(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`quotas {principal: "a" requests: 10}`, "")
		c := b.dial("a", b.Followers()[0])
		require.InDelta(t, 2, measureDuration(func() {
			require.Equal(t, numberedCopies(30, "$-1"), c.doEach(numberedCopies(30, "GET k")...))
		}).Seconds(), 0.3)
		c.pipeline(numberedCopies(64, "GET k#")...)
		require.Regexp(t, "^-TRYAGAIN .*quota", c.do("SET k v"))
		require.Zero(t, b.takeKeyChangeCount())
	})
}

func TestSlowClientMemoryIsChargedToPrincipal(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		held := func() int {
			synctest.Wait()
			return int(b.Node("n1").Stats().Peers.ResourceUsage[fairshare.ResourceRequestBytes].Used)
		}
		b.dial("a", "n1").do("SET k 4096*v")
		for _, bytes := range []string{
			encodeCommands("MGET" + strings.Repeat(" k", 64)),
			encodeCommands("EVAL `return {('x'):rep(3e5):sub(1, 9000)}` 0"),
			encodeCommands("ECHO 300000*x")[:250_000],
			encodeCommands("MULTI", "ECHO 4000*x", "DISCARD", "WATCH "+strings.Join(numberedCopies(64, "k#"), " ")),
		} {
			c := b.dial("a", "n1")
			c.send(bytes)
			clock.Sleep(time.Second)
			require.Greater(t, held(), 250_000, "%.30q", bytes)
			c.Close()
			require.Zero(t, held())
		}
		b.dial("a", "n1").doEach("ECHO 300000*x", "EVAL `return ('x'):rep(3e5)` 0", "MULTI", "PING", "EXEC")
		require.Zero(t, held())
	})
}

func TestDeepScriptsLeaveNoLargeStacks(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // garbage collection would shrink the stacks
	withFixture(t, func(t *testing.T, b *fixture) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 50 {
			b.dial("a", "n1").doEach("EVAL 300*( 0", "EVAL `local function f() f() end f()` 0")
		}
		runtime.ReadMemStats(&after)
		require.Less(t, int(after.StackInuse-before.StackInuse)/50, 64<<10)
	})
}

func TestRunOnNewGoroutinePropagatesPanic(t *testing.T) {
	require.Panics(t, func() { runOnNewGoroutine(func() { panic("bug") }) })
}

func TestLargeCommandsRequirePermissions(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("", "")
		require.Regexp(t, "^-NOPERM", b.dial("nobody", "n1").do("ECHO 300000*x"))
		command, read := []byte(encodeCommands("ECHO 500000*x")), make(chan int)
		for i := range 200 {
			clientSide, serverSide := net.Pipe()
			b.servers["n1"].Serve(pipeConn{serverSide, []string{"", "nobody"}[i%2]})
			go func() { _, _ = io.Copy(io.Discard, clientSide) }()
			go func() {
				n, _ := clientSide.Write(command)
				read <- n
			}()
		}
		all := 0
		for range 200 {
			all += <-read
		}
		require.LessOrEqual(t, all, 16<<20)
	})
}
