//go:build unix

package conformance

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestExclusiveLock(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		first := c.MustAcquire("lock /a")
		c.StartCall("lock /a wait=0").Expect("error NotAcquired held")
		c.StartCall("lock /a/b wait=0.05").Expect("error NotAcquired timed_out")
		second := c.StartCall("acquire /a")
		s.awaitWaiters("/a", 1)
		first.Release()
		first.StartFollowUpCall("check").Expect("error LockLost")
		second.WaitHeld().Release()
		require.LessOrEqual(s, first.Token, second.Floor)
		require.Less(s, second.Floor, second.Token)
		s.awaitReleased("/")
	})
}

func TestSharedLocksAndSemaphores(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		c.MustAcquire("lock /a shared")
		c.MustAcquire("lock /a shared wait=0")
		c.StartCall("lock /a wait=0").Expect("error NotAcquired")
		c.MustAcquire("lock /pool permits=2 total_permits=3")
		c.MustAcquire("lock /pool permits=1 total_permits=3 wait=0")
		c.StartCall("lock /pool permits=1 total_permits=3 wait=0").Expect("error NotAcquired")
	})
}

func TestMultiLockIsAtomic(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		b := c.MustAcquire("lock /x/b")
		c.StartCall("lock /x/a /x/b wait=0.05").Expect("error NotAcquired")
		require.Empty(s, s.listHolders("/x/a"))
		both := c.StartCall("lock /x/b /x/a")
		b.Release()
		both.WaitHeld()
		require.Len(s, s.listHolders("/x/a"), 1)
		require.Len(s, s.listHolders("/x/b"), 1)
		both.Release()
		s.awaitReleased("/")
	})
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		for _, request := range []string{"/a//b", "/a wait=-1", "/a permits=4 total_permits=3", "/a shared permits=1 total_permits=3"} {
			c.StartCall("lock %s", request).Expect("error Rejected")
		}
		c.StartCall("lock /a hold=0").Expect("error Rejected")
	})
}

func TestCanceledRequestLeaksNoLock(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c, holder := s.openClient("", net.clientEnv...), s.openClient("").MustAcquire("lock /a")
		queued, granted := c.StartCall("lock /a"), c.StartCall("acquire /a")
		s.awaitWaiters("/a", 2)
		queued.StartFollowUpCall("cancel")
		queued.Expect("error Canceled")
		s.awaitWaiters("/a", 1)

		net.partition() // this cancellation races with the grant
		holder.Release()
		granted.StartFollowUpCall("cancel")
		granted.Expect("error Canceled")
		net.heal()
		s.awaitReleased("/")
	})
}

func TestGarbageCollectedGrantStaysHeld(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		c.MustCall("drop /a")
		site := regexp.MustCompile(`/a\b.*driver[/\w]*\.\w+:\d+|driver[/\w]*\.\w+:\d+.*/a\b|/a\b(?s:.*)Driver\.java:\d+`)
		harness.Eventually(s.T, "a warning with the acquisition site", func() bool {
			c.MustCall("gc")
			return site.MatchString(c.LogOutput())
		})
		c.MustCall("forget")
		c.MustCall("gc")
		s.requireStaysHeld("/a")
	})
}

func TestHeartbeatsRunInBackground(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=8")
		held, forgotten := c.MustAcquire("lock /a"), c.OpenClient(s.T, "ttl=8")
		forgotten.MustCall("drop /b")
		forgotten.MustCall("forget")
		c.MustCall("gc")
		c.MustCall("gc")
		c.MustCall("stall time=10")
		held.Release()
		require.Len(s, s.listHolders("/b"), 1)
	})
}

func TestLongWaitLogsTheHolder(t *testing.T) {
	testenv.SkipIfShort(t, "waits for the warning")
	runScenario(t, func(s *scenario) {
		s.openClient("label=importer").MustAcquire("lock /a")
		c := s.openClient("")
		c.StartCall("lock /a")
		harness.Eventually(s.T, "the warning", func() bool { return strings.Contains(c.LogOutput(), "importer") })
	})
}

func TestHotLockDoesNotBlockOtherWaits(t *testing.T) {
	testenv.SkipIfShort(t, "starts 5,000 calls")
	const queued, surplus, batch = 4096, 904, 4095 / 5
	runScenario(t, func(s *scenario) {
		c, other := s.openClient(""), s.openClient("")
		hot, cold := other.MustAcquire("lock /hot"), other.MustAcquire("lock /cold")
		start := func(path string, n int) (calls []*DriverCall) {
			for range n {
				calls = append(calls, c.StartCall("lock %s", path))
			}
			return calls
		}
		first := c.StartCall("lock /hot")
		s.awaitWaiters("/hot", 1)
		for n := 1; n < queued; n += batch { // the batches keep each wait short on a slow machine
			start("/hot", batch)
			s.awaitWaiters("/hot", n+batch)
		}
		for _, call := range start("/hot", surplus) {
			require.Contains(s, call.Expect("error Exhausted"), "waits per session for one lock")
		}

		next := c.StartCall("lock /cold")
		s.awaitWaiters("/cold", 1)
		start("/cold", 99)
		s.awaitWaiters("/cold", 100)
		cold.Release()
		next.WaitHeld()
		hot.Release()
		first.WaitHeld()
	})
}

func TestRequestsQueueInCallOrder(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		net.partition()
		c, holder := s.openColdClient("", net.clientEnv...), s.openClient("").MustAcquire("lock /a")
		var calls []*DriverCall
		enqueue := func() {
			for range 15 {
				calls = append(calls, c.StartCall("lock /a"))
				c.MustCall("sync")
			}
		}
		enqueue() // while the session is opening
		net.heal()
		enqueue()
		s.awaitWaiters("/a", len(calls))
		net.partition()
		enqueue() // these need a retry
		net.resetConnections()
		net.heal()
		enqueue()
		s.awaitWaiters("/a", len(calls))
		for _, call := range calls {
			call.StartFollowUpCall("release")
		}
		holder.Release()
		var tokens []uint64
		for _, call := range calls {
			tokens = append(tokens, call.WaitHeld().Token)
		}
		require.IsIncreasing(s, tokens)
	})
}

func TestSharedRequestsOnlyWaitForExclusiveOnes(t *testing.T) {
	runScenario(t, func(s *scenario) {
		const readers = 3 // fewer than the connections of an HTTP client
		net := s.newFaultyNetwork()
		c := s.openClient("", net.clientEnv...)
		c.MustAcquire("lock /session")
		var groups [][]*DriverCall
		enqueue := func(request string, n int) {
			var group []*DriverCall
			for range n {
				group = append(group, c.StartCall("%s", request))
				c.MustCall("sync")
			}
			groups = append(groups, group)
		}
		var warmUp []*DriverCall
		for i := range 4 * readers { // opens the connections, which needs responses
			warmUp = append(warmUp, c.StartCall("lock /warm/%d", i))
		}
		for _, call := range warmUp {
			call.WaitHeld().Release()
		}
		net.delayResponses()
		for range 3 {
			enqueue("lock /a shared", readers)
			enqueue("lock /a", 1)
		}
		harness.Eventually(s.T, "concurrent shared requests", func() bool { return len(s.listHolders("/a")) > 1 })
		require.Empty(s, s.listWaiters("/a"), "the exclusive request must wait for the responses")
		net.resetConnections()
		net.heal()
		s.awaitWaiters("/a", 2*readers+3)
		for _, group := range groups { // hangs if a request has overtaken an earlier group
			for _, call := range group {
				call.WaitHeld()
			}
			for _, call := range group {
				call.Release()
			}
		}
	})
}

func TestOneSessionAndFewConnections(t *testing.T) {
	runScenario(t, func(s *scenario) {
		const maxConnections, locks, watches, leases = 16, 100, 120, 30
		c := s.openClient("")
		c.MustAcquire("lock /locks/first hold=900")
		files := func() int {
			n, err := strconv.Atoi(c.MustCall("files"))
			require.NoError(s, err)
			return n
		}
		before := files()
		for i := range locks {
			c.MustAcquire("lock /locks/%d", i)
			c.StartCall("lock /locks/%d", i)
		}
		for range leases {
			c.StartCall("lease /locks/first ttl=60 wait=600")
		}
		var calls []*DriverCall
		for i := range watches {
			calls = append(calls, c.StartCall("watch /watched/%d", i))
		}
		for i, watch := range calls {
			watch.SkipToEvent("current")
			s.setValue(fmt.Sprint("/watched/", i), i)
			watch.Expect(fmt.Sprintf("value /watched/%d %[1]d", i))
		}
		s.awaitWaiters("/locks", locks+leases)
		require.LessOrEqual(s, files()-before, maxConnections, "too many connections")
		holders := s.listHolders("/locks")
		for _, h := range holders {
			require.Equal(s, holders[0].Session, h.Session)
		}
	})
}
