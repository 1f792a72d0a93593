//go:build unix

package conformance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client/admin/federation"
	"lockstep/e2e/harness"
	"lockstep/internal/localcluster"
	"lockstep/internal/testenv"
)

const highRateLimitArgs = "rate=1000 period=0.1"

// runFederatedScenario runs a scenario against three clusters named "a", "b" and "c". Clients are initially
// configured with only cluster "a".
func runFederatedScenario(t *testing.T, body func(*scenario, harness.Federation)) {
	t.Helper()
	testenv.SkipIfShort(t, "starts three clusters")
	forEachLanguage(t, func(s *scenario) {
		f := harness.StartFederation(s.T, harness.Options{NodeCount: 1}, "a", "b", "c")
		s.useCluster(f["a"])
		body(s, f)
	})
}

func (s *scenario) moveRange(prefix, to string) {
	s.mustRunCLI("routes move " + prefix + " --to " + to)
}

// startMovePausedAt starts a range move and pauses it in the given phase until finish is called.
func (s *scenario) startMovePausedAt(prefix, to string, phase federation.Phase) (finish func()) {
	resumed, resume := context.WithCancel(s.Context())
	if phase == federation.PhaseDraining { // a blocked mover's drain would expire
		blocker, err := s.observerClient.Acquire(s.Context(), prefix+"/blocker")
		require.NoError(s, err)
		context.AfterFunc(resumed, func() { _ = blocker.Release(s.Context()) })
	}
	var reached atomic.Bool
	options := federation.MoveOptions{MaxPause: time.Minute, OnProgress: func(step federation.Step) {
		if step.Phase != phase {
			return
		}
		reached.Store(true)
		if phase != federation.PhaseDraining {
			<-resumed.Done()
		}
	}}
	moved := make(chan error, 1)
	go func() {
		moved <- federation.New(s.observerClient).Move(s.Context(), routes.Range{Prefix: prefix}, to, options)
	}()
	harness.Eventually(s.T, "the phase "+string(phase), reached.Load)
	return func() {
		resume()
		require.NoError(s, <-moved)
	}
}

func (s *scenario) freezeCluster(c *harness.Cluster) (thaw func()) {
	c.Nodes[0].Process.Signal(s.T, syscall.SIGSTOP)
	harness.Eventually(s.T, "the node to stop", func() bool { // its threads keep serving until one of them handles the signal
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.Nodes[0].Process.Pid()))
		return err != nil || strings.Contains(string(stat), ") T ")
	})
	return func() {
		c.Nodes[0].Process.Signal(s.T, syscall.SIGCONT)
		c.WaitLeader(s.T)
	}
}

// doAndRelease makes a call that must succeed, and releases its lock if it acquires one.
func (c Client) doAndRelease(format string, args ...any) string {
	c.t.Helper()
	call := c.StartCall(format, args...)
	call.StartFollowUpCall("release")
	event := call.NextEvent()
	if strings.HasPrefix(event, "held ") {
		event = call.NextEvent()
	}
	require.Regexp(c.t, "^ok", event, call.request)
	return event
}

func (c Client) redirectCount() int { return strings.Count(c.LogOutput(), " has moved") }

// The range is moved before each call, so the client always starts with a stale routing table.
func TestCallsAreRedirectedOnce(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		c := s.openClient("")
		for i, step := range []struct{ request, want string }{
			{"lock /calls/a /calls/b wait=0", "ok"},
			{"set /calls/a value=kept", "ok"},
			{"get /calls/a", "ok kept"},
			{"allow /calls/rate " + highRateLimitArgs, "ok 1"},
			{"once /calls/job run=a", "ok 1"},
			{"once /calls/job run=a", "ok 0"},
			{"elect /calls/leader name=a", "ok"},
		} {
			s.moveRange("/calls", []string{"b", "c", "a"}[i%3])
			before := c.redirectCount()
			require.Contains(s, c.doAndRelease("%s", step.request), step.want)
			c.doAndRelease("lock /calls/a wait=0")
			require.LessOrEqual(s, c.redirectCount(), before+1)
		}
		require.Positive(s, c.redirectCount())
		secret, worker := c.MustCall("lease /calls/a ttl=60"), s.openClient("")
		worker.doAndRelease("adopt secret=%s", secret)
		s.awaitReleased("/calls/a")
		worker.StartCall("adopt secret=%s", secret).Expect("error LockLost")
		worker.StartCall("adopt secret=x%s", secret).Expect("error LockLost")
	})
}

func TestRunListCoversAllClusters(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		c := s.openClient("")
		c.doAndRelease("once /x/job run=a")
		c.doAndRelease("once /y/job run=b")
		s.moveRange("/x", "b")
		require.Equal(s, "/x/job,a,succeeded,1 /y/job,b,succeeded,1", c.MustCall("runs /"))
		s.moveRange("/x", "c")
		require.Equal(s, "/x/job,a,succeeded,1", c.MustCall("runs /x/job"))
	})
}

// A routing table that the ACL has filtered assigns /x to the root route, whose version is higher here.
func TestListingsFindNamespaceAfterPermissionIsGranted(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		dir := s.TempDir()
		harness.MustRunLockstepd(s.T, "certs", "client", "web", "--ca-dir", s.cluster.FileLayout().CADir(), "--dir", dir)
		s.openClient("").doAndRelease("once /x/job run=a")
		s.setValue("/x/setting", "v")
		for _, move := range [][2]string{{"/x", "b"}, {"/", "c"}, {"/", "a"}} {
			s.moveRange(move[0], move[1])
		}
		s.mustRunCLI("acl allow " + localcluster.ClientPrincipal + " / admin")
		s.mustRunCLI("acl allow web /y read")
		env := []string{"LOCKSTEP_CA=" + dir + "/ca.pem", "LOCKSTEP_CERT=" + dir + "/client.pem", "LOCKSTEP_KEY=" + dir + "/client-key.pem"}
		lister, watcher := s.openColdClient("timeout=10", env...), s.openColdClient("", env...)
		require.Empty(s, lister.MustCall("runs /"))
		require.Empty(s, watcher.MustCall("runs /"))

		s.mustRunCLI("acl allow web /x read")
		watch := watcher.StartCall("watch /")
		require.Equal(s, "/x/job,a,succeeded,1", lister.MustCall("runs /"))
		watch.SkipToEvent("value /x/setting v")
	})
}

// The client would be redirected if it computed a different slot from the server.
func TestHashSlotsMatchServer(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		s.mustRunCLI("routes spread /slots --yes")
		s.mustRunCLI("routes balance /slots")
		c := s.openClient("")
		rng, parts := rand.New(rand.NewPCG(1, 0)), strings.Fields("{ { } } x/x a b % 2 ä 🔒")
		for range 500 {
			key := make([]string, 1+rng.IntN(8))
			for i := range key {
				key[i] = parts[rng.IntN(len(parts))]
			}
			c.MustCall("get /slots/%s", strings.Join(key, ""))
		}
		for i := range 10 {
			c.doAndRelease("lock /slots/%d /slots/items{%[1]d} wait=0", i)
		}
		require.LessOrEqual(s, c.redirectCount(), 1)
		c.StartCall("lock /slots/1 /slots/2").Expect("error Rejected cross_shard")
		c.StartCall("lock /slots").Expect("error Rejected spread_root")
	})
}

func TestNestingAcrossClustersNeedsWaitLimit(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		s.moveRange("/inner", "b")
		c := s.openClient("")
		c.StartCall("lock /outer /inner").Expect("error Rejected cross_shard")
		outer := c.MustAcquire("lock /outer")
		c.StartCall("lock /inner within=%s", outer).Expect("error Rejected cross_shard")
		inner := c.MustAcquire("lock /inner wait=30 within=%s", outer)
		c.doAndRelease("lock /inner/x wait=30 within=%s", inner)
		c.doAndRelease("lock /outer/x wait=30 within=%s", inner)
		inner.Release()
		s.moveRange("/inner", "a")
		c.doAndRelease("lock /inner within=%s", outer) // with a stale routing table
	})
}

// The driver runs these requests on one thread, through java.util.concurrent.locks.Lock.
func TestJavaLocksInDifferentClustersAreIndependent(t *testing.T) {
	testenv.SkipIfShort(t, "starts two clusters")
	t.Parallel()
	s := &scenario{T: t, language: Java}
	s.useCluster(harness.StartFederation(t, harness.Options{NodeCount: 1}, "a", "b")["a"])
	c := s.openClient("")
	first := c.MustAcquire("lock /first blocking")
	s.moveRange("/second", "b") // makes the client's routing table stale
	second := c.MustAcquire("lock /second blocking within=%s", first)
	c.MustAcquire("lock /first/part blocking within=%s", second).Release()
	s.revokeGrant("/first", first)
	first.WaitLost()
	c.MustAcquire("lock /second/part blocking within=%s", second).Release()
	c.StartCall("lock /third blocking within=%s", second).Expect("error LockLost")
}

func TestRangeMoveCountsTowardWaitLimit(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		c, impatient := s.openClient("timeout=60"), s.openClient("timeout=5") // in Go, a try waits for the request timeout
		for i, phase := range []federation.Phase{federation.PhaseDraining, federation.PhaseTransferred} {
			to := []string{"b", "a"}[i]
			c.doAndRelease("lock /moving/a wait=0")
			finish := s.startMovePausedAt("/moving", to, phase)
			try, allow := impatient.StartCall("lock /moving/a wait=0"), impatient.StartCall("allow /moving/rate %s", highRateLimitArgs)
			unlimited, limited := c.StartCall("lock /moving/b"), c.StartCall("lock /moving/c wait=60")
			valueCalls := []*DriverCall{c.StartCall("get /moving/a"), c.StartCall("set /moving/d value=v")}
			c.StartCall("lock /moving/e wait=1").Expect("error NotAcquired moving")
			try.Expect("error Unavailable moving")
			if phase == federation.PhaseDraining { // the data is not frozen yet
				allow.Expect("ok")
			} else {
				allow.Expect("error Unavailable moving")
			}
			finish()
			unlimited.WaitHeld().Release()
			limited.WaitHeld().Release()
			for _, call := range valueCalls {
				call.Expect("ok")
			}
		}
	})
}

func TestHoldersFinishAndWaitersFollowAMove(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		c := s.openClient("timeout=60")
		outer := c.MustAcquire("lock /moving/a /moving/b")
		waiter := c.StartCall("lock /moving/a")
		s.awaitWaiters("/moving/a", 1)
		lease := c.StartCall("lease /moving/b ttl=60 wait=120")
		s.awaitWaiters("/moving/b", 1)
		finish := s.startMovePausedAt("/moving", "b", federation.PhaseDraining)
		unrelated := c.StartCall("lock /moving/c")
		c.StartCall("lock /moving/d wait=1").Expect("error NotAcquired moving")
		c.doAndRelease("lock /moving/c within=%s", outer)
		c.doAndRelease("lock /moving/a/item within=%s", outer)
		c.MustCall("set /moving/value value=v")
		outer.Release()
		finish()
		waiter.WaitHeld().Release()
		unrelated.WaitHeld().Release()
		lease.Expect("ok")
		require.Equal(s, "v", c.MustCall("get /moving/value"))
	})
}

// awaitValues reads events from a watch until n paths have been set to value.
func awaitValues(watch *DriverCall, value string, n int) {
	for seen := map[string]bool{}; len(seen) < n; {
		event := watch.NextEvent()
		if event == "reset" {
			clear(seen)
		} else if strings.HasSuffix(event, " "+value) {
			seen[event] = true
		}
	}
}

func TestWatchCoversAllClusters(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, f harness.Federation) {
		const paths = 10
		c := s.openClient("")
		all, namespace, one := c.StartCall("watch / confirm"), c.StartCall("watch /watched"), c.StartCall("watch /watched/7")
		for round, change := range []string{"move /watched --to b", "spread /watched --yes", "balance /watched", "move /watched --to c"} {
			s.mustRunCLI("routes " + change)
			value := fmt.Sprint("round", round)
			for i := range paths {
				c.MustCall("set /watched/%d value=%s", i, value)
			}
			awaitValues(namespace, value, paths)
			awaitValues(one, value, 1)
			awaitValues(all, value, paths)
		}
		// This client's stale routing table assigns every slot to cluster c. That cluster accepts the
		// requests, but only returns results for the slots it still owns.
		stale := s.openClient("")
		stale.MustCall("get /watched/7")
		s.mustRunCLI("routes balance /watched")
		listing := stale.StartCall("watch /watched")
		listing.Expect("reset")
		for range paths {
			listing.Expect("value")
		}
		s.freezeCluster(f["c"])
		all.SkipToEvent("unconfirmed")
	})
}

func TestWatchSurvivesAMoveWhileAClusterIsDown(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, f harness.Federation) {
		s.moveRange("/down", "c")
		watch := s.openClient("").StartCall("watch /")
		watch.SkipToEvent("current")
		f["c"].Nodes[0].Kill(s.T)
		s.moveRange("/moved", "b")
		for _, path := range []string{"/stayed", "/moved"} {
			s.setValue(path, "new")
			watch.SkipToEvent("value " + path + " new")
		}
	})
}

// Only the cluster that owned the range before the move can deduplicate a retry, so the client must
// not send the retry to the new owner.
func TestRetryAfterAMoveIsChargedOnce(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		const charge, peek = "/x/rate burst=3", "/x/rate burst=3 cost=3"
		network := s.newFaultyNetwork()
		c, other := s.openClient("timeout=60", network.clientEnv...), s.openClient("")
		s.moveRange("/b", "b")
		c.MustCall("get /b") // loads the routing table
		c.takeHourlyPermit(charge)
		network.delayResponses()
		retried := c.StartCall("wait %s %s", charge, hourlyRateLimitArgs)
		harness.Eventually(s.T, "the charge", func() bool { return strings.Contains(other.takeHourlyPermit(peek), "remaining=1") })
		s.moveRange("/x", "b")
		c.MustCall("get /x") // finds the new owner
		network.heal()
		retried.Expect("ok")
		require.Contains(s, other.takeHourlyPermit(peek), "remaining=1")
	})
}

// A client must find a range's new owner while the previous owner is unresponsive, whether or not it
// has ever connected to the previous owner.
func TestStaleRoutingTableHeals(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, f harness.Federation) {
		for _, calls := range []struct{ before, after string }{
			{before: "lock /old/a wait=0", after: "lock /old/a wait=0"},
			{before: "get /old/a", after: "lease /old/leased ttl=1"},
			{before: "get /old/a", after: "get /old/a"},
			{before: "sync", after: "lock /old/a wait=0"},
			{before: "sync", after: "allow /old/rate " + highRateLimitArgs},
			{before: "sync", after: "set /old/a value=v"},
		} {
			s.moveRange("/old", "b")
			c := s.openClient("")
			c.doAndRelease("lock /a wait=0")
			c.doAndRelease("%s", calls.before)
			s.moveRange("/old", "c")
			thaw := s.freezeCluster(f["b"])
			c.doAndRelease("%s", calls.after)
			thaw()
		}
	})
}

// A request that may have reached the frozen former owner can fail, but later ones find the new owner.
func TestStaleRoutingTableHealsWithoutLocks(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, f harness.Federation) {
		s.moveRange("/old", "b")
		clients := map[string]Client{}
		for _, request := range []string{
			"allow /old/rate " + highRateLimitArgs, "wait /old/rate " + highRateLimitArgs, "reset /old/rate " + highRateLimitArgs,
			"once /old/job run=a", "delete /old/job run=b",
		} {
			clients[request] = s.openColdClient("timeout=5")
			clients[request].doAndRelease("%s", request)
		}
		s.moveRange("/old", "c")
		s.freezeCluster(f["b"])
		inDoubt := map[string]*DriverCall{}
		for request, c := range clients {
			inDoubt[request] = c.StartCall("%s", request)
		}
		for request, c := range clients {
			require.Regexp(s, "^(ok|error Unavailable)", inDoubt[request].NextEvent(), request)
			for tries := 1; !strings.HasPrefix(c.StartCall("%s", request).NextEvent(), "ok"); tries++ {
				require.Less(s, tries, 8, request)
				time.Sleep(2 * time.Second)
			}
		}
	})
}

func TestFrozenClusterDoesNotDelayOtherClusters(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, f harness.Federation) {
		s.moveRange("/b", "b")
		for _, names := range [][2]string{{"a", "b"}, {"b", "a"}} {
			frozen, healthy := names[0], names[1]
			busy, idle := s.openClient(""), s.openColdClient("")
			busy.doAndRelease("lock /%s/x", frozen)
			busy.doAndRelease("lock /%s/x", healthy)
			idle.doAndRelease("lock /%s/x", frozen) // it has never used the healthy cluster
			time.Sleep(2 * time.Second)             // a new client loads the routing table in the background
			thaw := s.freezeCluster(f[frozen])
			for round := range 16 { // until well after the circuit breakers have opened
				for range 8 {
					busy.StartCall("lock /%s/flood wait=0", frozen)
					busy.StartCall("get /%s/flood", frozen)
					busy.StartCall("allow /%s/flood-rate %s", frozen, highRateLimitArgs)
				}
				for _, c := range []Client{busy, idle} {
					c.doAndRelease("lock /%s/x wait=0", healthy)
					c.MustCall("set /%s/x value=%d", healthy, round)
					require.Equal(s, fmt.Sprint(round), c.MustCall("get /%s/x", healthy))
					c.doAndRelease("adopt secret=%s", c.MustCall("lease /%s/x ttl=60", healthy))
					c.MustCall("allow /%s/rate %s", healthy, highRateLimitArgs)
				}
				time.Sleep(500 * time.Millisecond)
			}
			require.Contains(s, busy.StartCall("lock /%s/y wait=0", frozen).Expect("error Unavailable"), "cluster "+frozen)
			thaw()
		}
	})
}

func TestStartWhileTheFirstClusterIsDown(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, f harness.Federation) {
		s.moveRange("/b", "b")
		file, config := s.TempDir()+"/client.yaml", "default: a\nclusters:\n"
		for _, name := range []string{"a", "b"} {
			config += fmt.Sprintf("  %s:\n    endpoints: [%s]\n    ca: %[3]s/ca.pem\n    cert: %[3]s/client.pem\n    key: %[3]s/client-key.pem\n",
				name, f[name].Nodes[0].Address, f[name].DataDir+"/client")
		}
		require.NoError(s, os.WriteFile(file, []byte(config), 0o600))
		s.freezeCluster(f["a"])
		s.openColdClient("", "LOCKSTEP_DATA=", "LOCKSTEP_CONFIG="+file).doAndRelease("lock /b/x")
		s.openColdClient("", "LOCKSTEP_ENDPOINTS="+f["a"].Nodes[0].Address+","+f["b"].Nodes[0].Address).doAndRelease("lock /b/x")
	})
}
