package redis

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// startQueuedPollers returns a client that holds a key and polling clients whose attempts to acquire it are
// queued. The holder has just extended the key, which takes 20 ms.
func (fix *fixture) startQueuedPollers(principals ...string) (holder *testClient, pollers []*testClient) {
	holder = fix.dial("a", fix.AwaitLeader())
	require.Equal(fix.t, "+OK", holder.do("SET k v NX"))
	for i, principal := range principals {
		pollers = append(pollers, fix.dial(principal, fix.AwaitLeader()))
		require.Equal(fix.t, "$-1", pollers[i].do("SET k w NX"))
	}
	fix.addLatency()
	fix.takeKeyChangeCount()
	holder.send(encodeCommands("EXPIRE k 60"))
	for _, c := range pollers {
		synctest.Wait()
		c.send(encodeCommands("SET k w NX"))
	}
	require.Equal(fix.t, ":1", holder.receive())
	return holder, pollers
}

func TestReleaseGrantsFirstEligiblePoller(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`quotas {principal: "b" locks: 1}`, "" /* change */)
		require.Equal(t, "+OK", b.dial("b", "n1").do("SET other v"))
		holder, pollers := b.startQueuedPollers("reader", "b", "a", "a")
		require.Equal(t, ":1", holder.do("DEL k"))
		for i, want := range []string{"$-1", "$-1", "+OK", "$-1"} {
			require.Equal(t, want, pollers[i].receive(), i)
		}
		require.Equal(t, 3, b.takeKeyChangeCount())
	})
}

func TestDisconnectedPollerDoesNotKeepKey(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		holder, pollers := b.startQueuedPollers("a")
		pollers[0].Close()
		require.Equal(t, ":1", holder.do("DEL k"))
		require.Equal(t, 4, b.takeKeyChangeCount())
		require.Equal(t, ":0", holder.do("EXISTS k"))
	})
}

func TestCommandsSentDuringQueuedAcquireAreExecuted(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		holder, pollers := b.startQueuedPollers("a")
		pollers[0].send(encodeCommands("STRLEN 2000*k", "GET k"))
		require.Equal(t, ":1", holder.do("DEL k"))
		require.Equal(t, []string{"+OK", ":0", `"w"`}, pollers[0].receiveAll(3))
	})
}

func TestHolderCannotKeepPollersQueued(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		holder, pollers := b.startQueuedPollers("a")
		go holder.doEach(numberedCopies(50, "EXPIRE k 60")...)
		require.Less(t, measureDuration(func() { require.Equal(t, "$-1", pollers[0].receive()) }), 100*time.Millisecond)
	})
}

func TestQueuedPollersFailWhenLeaderIsPartitioned(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		holder, pollers := b.startQueuedPollers("a", "a")
		b.Isolate(b.AwaitLeader())
		for _, reply := range []string{holder.do("DEL k"), pollers[0].receive(), pollers[1].receive()} {
			require.Regexp(t, "^-(ERR the command may have taken effect|LOADING)", reply)
		}
	})
}
