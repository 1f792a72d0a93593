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
	"lockstep/internal/testenv"
)

const generousRate = "rate=1000 period=0.1"

// runFederated runs a scenario against three clusters named "a", "b" and "c". Clients are initially
// configured with only cluster "a".
func runFederated(t *testing.T, body func(*scenario, harness.Federation)) {
	t.Helper()
	testenv.SkipIfShort(t, "starts three clusters")
	eachLanguage(t, func(s *scenario) {
		f := harness.StartFederation(s.T, harness.Options{Nodes: 1}, "a", "b", "c")
		s.use(f["a"])
		body(s, f)
	})
}

func (s *scenario) move(prefix, to string) { s.cli("routes move " + prefix + " --to " + to) }

// stallMove starts a range move and pauses it in the given phase until finish is called.
func (s *scenario) stallMove(prefix, to string, phase federation.Phase) (finish func()) {
	resumed, resume := context.WithCancel(s.Context())
	if phase == federation.PhaseDraining { // a blocked mover's drain would expire
		blocker, err := s.observer.Acquire(s.Context(), prefix+"/blocker")
		require.NoError(s, err)
		context.AfterFunc(resumed, func() { _ = blocker.Release(s.Context()) })
	}
	var reached atomic.Bool
	options := federation.MoveOptions{Pause: time.Minute, Progress: func(step federation.Step) {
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
		moved <- federation.New(s.observer).Move(s.Context(), routes.Range{Prefix: prefix}, to, options)
	}()
	harness.Eventually(s.T, "the phase "+string(phase), reached.Load)
	return func() {
		resume()
		require.NoError(s, <-moved)
	}
}

func (s *scenario) freeze(c *harness.Cluster) (thaw func()) {
	c.Nodes[0].Process.Signal(s.T, syscall.SIGSTOP)
	return func() {
		c.Nodes[0].Process.Signal(s.T, syscall.SIGCONT)
		c.WaitLeader(s.T)
	}
}

// complete makes a call that must succeed, and releases its lock if it acquires one.
func (c Client) complete(format string, args ...any) string {
	c.t.Helper()
	call := c.Start(format, args...)
	call.Send("release")
	event := call.Next()
	if strings.HasPrefix(event, "held ") {
		event = call.Next()
	}
	require.Regexp(c.t, "^ok", event, call.request)
	return event
}

func (c Client) redirects() int { return strings.Count(c.Log(), " has moved") }

// The range is moved before each call, so the client always starts with a stale routing table.
func TestCallsAreRedirectedOnce(t *testing.T) {
	runFederated(t, func(s *scenario, _ harness.Federation) {
		c := s.open("")
		for i, step := range []struct{ request, want string }{
			{"lock /calls/a /calls/b wait=0", "ok"},
			{"set /calls/a value=kept", "ok"},
			{"get /calls/a", "ok kept"},
			{"allow /calls/rate " + generousRate, "ok 1"},
			{"once /calls/job run=a", "ok 1"},
			{"once /calls/job run=a", "ok 0"},
			{"elect /calls/leader name=a", "ok"},
		} {
			s.move("/calls", []string{"b", "c", "a"}[i%3])
			before := c.redirects()
			require.Contains(s, c.complete("%s", step.request), step.want)
			c.complete("lock /calls/a wait=0")
			require.LessOrEqual(s, c.redirects(), before+1)
		}
		require.Positive(s, c.redirects())
		secret, worker := c.Do("lease /calls/a ttl=60"), s.open("")
		worker.complete("adopt secret=%s", secret)
		s.awaitUnused("/calls/a")
		worker.Start("adopt secret=%s", secret).Expect("error LockLost")
		worker.Start("adopt secret=x%s", secret).Expect("error LockLost")
	})
}

func TestRunListCoversAllClusters(t *testing.T) {
	runFederated(t, func(s *scenario, _ harness.Federation) {
		c := s.open("")
		c.complete("once /x/job run=a")
		c.complete("once /y/job run=b")
		s.move("/x", "b")
		require.Equal(s, "/x/job,a,succeeded,1 /y/job,b,succeeded,1", c.Do("runs /"))
		s.move("/x", "c")
		require.Equal(s, "/x/job,a,succeeded,1", c.Do("runs /x/job"))
	})
}

// The client would be redirected if it computed a different slot from the server.
func TestSlotsMatchTheServer(t *testing.T) {
	runFederated(t, func(s *scenario, _ harness.Federation) {
		s.cli("routes spread /slots --yes")
		s.cli("routes balance /slots")
		c := s.open("")
		rng, parts := rand.New(rand.NewPCG(1, 0)), strings.Fields("{ { } } x/x a b % 2 ä 🔒")
		for range 500 {
			key := make([]string, 1+rng.IntN(8))
			for i := range key {
				key[i] = parts[rng.IntN(len(parts))]
			}
			c.Do("get /slots/%s", strings.Join(key, ""))
		}
		for i := range 10 {
			c.complete("lock /slots/%d /slots/items{%[1]d} wait=0", i)
		}
		require.LessOrEqual(s, c.redirects(), 1)
		c.Start("lock /slots/1 /slots/2").Expect("error Rejected cross_shard")
		c.Start("lock /slots").Expect("error Rejected spread_root")
	})
}

func TestNestingAcrossClustersNeedsALimit(t *testing.T) {
	runFederated(t, func(s *scenario, _ harness.Federation) {
		s.move("/inner", "b")
		c := s.open("")
		c.Start("lock /outer /inner").Expect("error Rejected cross_shard")
		outer := c.Hold("lock /outer")
		c.Start("lock /inner within=%s", outer).Expect("error Rejected cross_shard")
		inner := c.Hold("lock /inner wait=30 within=%s", outer)
		c.complete("lock /inner/x wait=30 within=%s", inner)
		c.complete("lock /outer/x wait=30 within=%s", inner)
		inner.Release()
		s.move("/inner", "a")
		c.complete("lock /inner within=%s", outer) // with a stale routing table
	})
}

func TestMoveCountsAsWaiting(t *testing.T) {
	runFederated(t, func(s *scenario, _ harness.Federation) {
		c, impatient := s.open("timeout=60"), s.open("timeout=5") // in Go, a try waits for the request timeout
		for i, phase := range []federation.Phase{federation.PhaseDraining, federation.PhaseGiven} {
			to := []string{"b", "a"}[i]
			c.complete("lock /moving/a wait=0")
			finish := s.stallMove("/moving", to, phase)
			try, allow := impatient.Start("lock /moving/a wait=0"), impatient.Start("allow /moving/rate %s", generousRate)
			unlimited, limited := c.Start("lock /moving/b"), c.Start("lock /moving/c wait=60")
			write, read := c.Start("set /moving/d value=v"), c.Start("get /moving/a")
			c.Start("lock /moving/e wait=1").Expect("error NotAcquired moving")
			try.Expect("error Unavailable moving")
			if phase == federation.PhaseDraining { // the data is not frozen yet
				allow.Expect("ok")
			} else {
				allow.Expect("error Unavailable moving")
			}
			finish()
			unlimited.Held().Release()
			limited.Held().Release()
			write.Expect("ok")
			read.Expect("ok")
		}
	})
}

func TestHoldersFinishAndWaitersFollowAMove(t *testing.T) {
	runFederated(t, func(s *scenario, _ harness.Federation) {
		c := s.open("timeout=60")
		outer := c.Hold("lock /moving/a /moving/b")
		waiter, lease := c.Start("lock /moving/a"), c.Start("lease /moving/b ttl=60 wait=120")
		s.awaitWaiters("/moving/a", 1)
		s.awaitWaiters("/moving/b", 1)
		finish := s.stallMove("/moving", "b", federation.PhaseDraining)
		unrelated := c.Start("lock /moving/c")
		c.Start("lock /moving/d wait=1").Expect("error NotAcquired moving")
		c.complete("lock /moving/c within=%s", outer)
		c.complete("lock /moving/a/item within=%s", outer)
		c.Do("set /moving/value value=v")
		outer.Release()
		finish()
		waiter.Held().Release()
		unrelated.Held().Release()
		lease.Expect("ok")
		require.Equal(s, "v", c.Do("get /moving/value"))
	})
}

// awaitValues reads events from a watch until n paths have been set to value.
func awaitValues(watch *Call, value string, n int) {
	for seen := map[string]bool{}; len(seen) < n; {
		event := watch.Next()
		if event == "reset" {
			clear(seen)
		} else if strings.HasSuffix(event, " "+value) {
			seen[event] = true
		}
	}
}

func TestWatchCoversAllClusters(t *testing.T) {
	runFederated(t, func(s *scenario, f harness.Federation) {
		const paths = 10
		c := s.open("")
		all, namespace, one := c.Start("watch / confirm"), c.Start("watch /watched"), c.Start("watch /watched/7")
		for round, change := range []string{"move /watched --to b", "spread /watched --yes", "balance /watched", "move /watched --to c"} {
			s.cli("routes " + change)
			value := fmt.Sprint("round", round)
			for i := range paths {
				c.Do("set /watched/%d value=%s", i, value)
			}
			awaitValues(namespace, value, paths)
			awaitValues(one, value, 1)
			awaitValues(all, value, paths)
		}
		// This client's stale routing table assigns every slot to cluster c. That cluster accepts the
		// requests, but only returns results for the slots it still owns.
		stale := s.open("")
		stale.Do("get /watched/7")
		s.cli("routes balance /watched")
		listing := stale.Start("watch /watched")
		listing.Expect("reset")
		for range paths {
			listing.Expect("value")
		}
		s.freeze(f["c"])
		all.SkipTo("unconfirmed")
	})
}

func TestWatchSurvivesAMoveWhileAClusterIsDown(t *testing.T) {
	runFederated(t, func(s *scenario, f harness.Federation) {
		s.move("/down", "c")
		watch := s.open("").Start("watch /")
		watch.SkipTo("current")
		f["c"].Nodes[0].Kill(s.T)
		s.move("/moved", "b")
		for _, path := range []string{"/stayed", "/moved"} {
			s.set(path, "new")
			watch.SkipTo("value " + path + " new")
		}
	})
}

// Only the cluster that owned the range before the move can deduplicate a retry, so the client must
// not send the retry to the new owner.
func TestRetryAfterAMoveIsChargedOnce(t *testing.T) {
	runFederated(t, func(s *scenario, _ harness.Federation) {
		const charge, peek = "/x/rate burst=3", "/x/rate burst=3 cost=3"
		network := s.newNetwork()
		c, other := s.open("timeout=60", network.env...), s.open("")
		s.move("/b", "b")
		c.Do("get /b") // loads the routing table
		c.takeHourly(charge)
		network.delayResponses()
		retried := c.Start("wait %s %s", charge, hourly)
		harness.Eventually(s.T, "the charge", func() bool { return strings.Contains(other.takeHourly(peek), "remaining=1") })
		s.move("/x", "b")
		c.Do("get /x") // finds the new owner
		network.heal()
		retried.Expect("ok")
		require.Contains(s, other.takeHourly(peek), "remaining=1")
	})
}

// A client must find a range's new owner while the previous owner is unresponsive, whether or not it
// has ever connected to the previous owner.
func TestStaleRoutingTableHeals(t *testing.T) {
	runFederated(t, func(s *scenario, f harness.Federation) {
		for _, calls := range []struct{ before, after string }{
			{"lock /old/a wait=0", "lock /old/a wait=0"},
			{"get /old/a", "lease /old/leased ttl=1"},
			{"get /old/a", "get /old/a"},
			{"sync", "lock /old/a wait=0"},
			{"sync", "allow /old/rate " + generousRate},
			{"sync", "set /old/a value=v"},
		} {
			s.move("/old", "b")
			c := s.open("")
			c.complete("lock /a wait=0")
			c.complete("%s", calls.before)
			s.move("/old", "c")
			thaw := s.freeze(f["b"])
			c.complete("%s", calls.after)
			thaw()
		}
	})
}

// A request that may have reached the frozen former owner can fail, but later ones find the new owner.
func TestStaleRoutingTableHealsWithoutLocks(t *testing.T) {
	runFederated(t, func(s *scenario, f harness.Federation) {
		s.move("/old", "b")
		clients := map[string]Client{}
		for _, request := range []string{
			"allow /old/rate " + generousRate, "wait /old/rate " + generousRate, "reset /old/rate " + generousRate,
			"once /old/job run=a", "delete /old/job run=b",
		} {
			clients[request] = s.openCold("timeout=5")
			clients[request].complete("%s", request)
		}
		s.move("/old", "c")
		s.freeze(f["b"])
		inDoubt := map[string]*Call{}
		for request, c := range clients {
			inDoubt[request] = c.Start("%s", request)
		}
		for request, c := range clients {
			require.Regexp(s, "^(ok|error Unavailable)", inDoubt[request].Next(), request)
			for tries := 1; !strings.HasPrefix(c.Start("%s", request).Next(), "ok"); tries++ {
				require.Less(s, tries, 8, request)
				time.Sleep(2 * time.Second)
			}
		}
	})
}

func TestFrozenClusterDelaysNoOther(t *testing.T) {
	runFederated(t, func(s *scenario, f harness.Federation) {
		s.move("/b", "b")
		for _, names := range [][2]string{{"a", "b"}, {"b", "a"}} {
			frozen, healthy := names[0], names[1]
			busy, idle := s.open(""), s.openCold("")
			busy.complete("lock /%s/x", frozen)
			busy.complete("lock /%s/x", healthy)
			idle.complete("lock /%s/x", frozen) // it has never used the healthy cluster
			time.Sleep(2 * time.Second)         // a new client loads the routing table in the background
			thaw := s.freeze(f[frozen])
			for round := range 16 { // until well after the circuit breakers have opened
				for range 8 {
					busy.Start("lock /%s/flood wait=0", frozen)
					busy.Start("get /%s/flood", frozen)
					busy.Start("allow /%s/flood-rate %s", frozen, generousRate)
				}
				for _, c := range []Client{busy, idle} {
					c.complete("lock /%s/x wait=0", healthy)
					c.Do("set /%s/x value=%d", healthy, round)
					require.Equal(s, fmt.Sprint(round), c.Do("get /%s/x", healthy))
					c.complete("adopt secret=%s", c.Do("lease /%s/x ttl=60", healthy))
					c.Do("allow /%s/rate %s", healthy, generousRate)
				}
				time.Sleep(500 * time.Millisecond)
			}
			require.Contains(s, busy.Start("lock /%s/y wait=0", frozen).Expect("error Unavailable"), "cluster "+frozen)
			thaw()
		}
	})
}

func TestStartWhileTheFirstClusterIsDown(t *testing.T) {
	runFederated(t, func(s *scenario, f harness.Federation) {
		s.move("/b", "b")
		file, config := s.TempDir()+"/client.yaml", "default: a\nclusters:\n"
		for _, name := range []string{"a", "b"} {
			config += fmt.Sprintf("  %s:\n    endpoints: [%s]\n    ca: %[3]s/ca.pem\n    cert: %[3]s/client.pem\n    key: %[3]s/client-key.pem\n",
				name, f[name].Nodes[0].Address, f[name].Data+"/client")
		}
		require.NoError(s, os.WriteFile(file, []byte(config), 0o600))
		s.freeze(f["a"])
		s.openCold("", "LOCKSTEP_DATA=", "LOCKSTEP_CONFIG="+file).complete("lock /b/x")
		s.openCold("", "LOCKSTEP_ENDPOINTS="+f["a"].Nodes[0].Address+","+f["b"].Nodes[0].Address).complete("lock /b/x")
	})
}
