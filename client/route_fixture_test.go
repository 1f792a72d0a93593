package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/clienttest"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

// federationFixture is a fixture with clusters a, b and c. Initially b owns /orders and a owns everything else.
type federationFixture struct {
	*clienttest.Federation
	t           *testing.T
	clientCount uint64
}

func withFederation(t *testing.T, test func(t *testing.T, f *federationFixture)) {
	withFederationOfSize(t, 1 /* nodes */, test)
}

func withFederationOfSize(t *testing.T, nodes int, test func(t *testing.T, f *federationFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &federationFixture{t: t}
		f.Federation = clienttest.StartFederation(t, nodestest.Config{NodeCount: nodes, Latency: time.Millisecond}, "a", "b", "c")
		f.Move(t, "/orders", "b")
		test(t, f)
	})
}

// openClient returns a client configured with only the home cluster's addresses, unless tune adds more.
func (f *federationFixture) openClient(home string, tune ...func(*clientapi.Config, *clientapi.Deps)) *client.Client {
	f.t.Helper()
	f.clientCount++
	cluster := f.Clusters[home]
	cfg := clientapi.DefaultConfig(cluster.Addresses()...)
	cfg.TTL = clienttest.SessionTTL
	deps := clientapi.Deps{Clocks: cluster.Clocks(), Rand: rand.New(rand.NewPCG(11, f.clientCount))}
	deps.Network, _ = cluster.NewClientHost("operator")
	for _, change := range tune {
		change(&cfg, &deps)
	}
	c, err := clientext.New(f.t.Context(), cfg, deps)
	require.NoError(f.t, err)
	f.t.Cleanup(func() {
		c.Close()
		f.sleep(time.Second)
	})
	return c
}

func (f *federationFixture) sleep(d time.Duration) { f.Clusters["a"].Clocks().Mono.Sleep(d) }

func (f *federationFixture) timeCall(work func()) time.Duration {
	clock := f.Clusters["a"].Clocks().Mono
	began := clock.Now()
	work()
	return clock.Since(began)
}

func (f *federationFixture) pauseCluster(cluster string) {
	network := f.Clusters[cluster].Net()
	network.Pause(cluster + "1")
	f.t.Cleanup(func() { network.Resume(cluster + "1") })
}

func (f *federationFixture) setValue(c *client.Client, path, data string) {
	f.t.Helper()
	require.NoError(f.t, errorOnly(c.SetValue(f.t.Context(), path, []byte(data))))
}

// spreadOrders moves the first 16 slots of /orders to a, and returns one path on a and one on b.
func (f *federationFixture) spreadOrders() (atA, atB string) {
	require.NoError(f.t, f.Operator.Spread(f.t.Context(), "/orders"))
	f.moveSlots("a")
	for i := 0; atA == "" || atB == ""; i++ {
		if path := fmt.Sprint("/orders/", i); routes.SlotForPath(path) < 16 {
			atA = path
		} else {
			atB = path
		}
	}
	return atA, atB
}

func (f *federationFixture) moveSlots(to string) {
	require.NoError(f.t, f.Operator.Move(f.t.Context(), routes.Range{Prefix: "/orders", SlotCount: 16}, to, federation.MoveOptions{}))
}

// drainOrders makes b reject new requests for /orders for the given duration.
func (f *federationFixture) drainOrders(length time.Duration) {
	d := admin.Drain{Range: routes.Range{Prefix: "/orders"}, TargetCluster: "c"}
	require.NoError(f.t, errorOnly(admin.New(f.openClient("b")).Drain(f.t.Context(), d, length)))
}

// abandonMove starts moving /orders to c and abandons the move after the commit point.
func (f *federationFixture) abandonMove() {
	dead := make(chan struct{})
	mover := f.NewOperator(f.t, "a")
	go func() {
		defer close(dead)
		f.t.Error(mover.Move(f.t.Context(), routes.Range{Prefix: "/orders"}, "c", federation.MoveOptions{OnProgress: func(s federation.Step) {
			if s.Phase == federation.PhaseTransferred {
				runtime.Goexit()
			}
		}}))
	}()
	<-dead
}

func (f *federationFixture) syncRoutes(home string) {
	require.NoError(f.t, f.NewOperator(f.t, home).Sync(f.t.Context(), federation.SyncOptions{}))
}

// startWatch starts a watch. The returned function waits briefly, then describes the values, listings and
// gaps received since the last call.
func (f *federationFixture) startWatch(c clientOrCluster, prefix string, opts ...client.WatchOption) func() []string {
	lines := make(chan string, 1000)
	go func() {
		for e, err := range c.Watch(f.t.Context(), prefix, opts...) {
			switch gapErr, ok := errors.AsType[*client.CompactedError](err); {
			case ok && len(gapErr.UnavailableClusters) > 0:
				lines <- fmt.Sprint("gap ", formatLockLocations(gapErr.Locks), " without ", gapErr.UnavailableClusters)
			case ok:
				lines <- fmt.Sprint("gap ", formatLockLocations(gapErr.Locks))
			case err != nil:
				lines <- err.Error()
			case e.Kind == client.EventListing:
				lines <- fmt.Sprint("listing ", formatLockLocations(e.Locks))
			case e.Kind == client.EventValueSet:
				lines <- e.Path + "@" + e.Position.Cluster()
			case e.Kind == client.EventConfirmed || e.Kind == client.EventUnconfirmed:
				lines <- e.Kind.String() + "@" + e.Cluster
			}
		}
	}()
	f.sleep(100 * time.Millisecond)
	return func() (all []string) {
		for f.sleep(time.Second); len(lines) > 0; {
			all = append(all, <-lines)
		}
		return all
	}
}

func formatLockLocations(locks []client.LockInfo) (places []string) {
	for _, l := range locks {
		places = append(places, l.Path+"@"+l.Cluster)
	}
	return places
}

func runInBackground(ctx context.Context, work func(context.Context) error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	return done
}

type routeCounter struct{ dialCount, tableReadCount, redirectCount atomic.Int32 }

func (c *routeCounter) attach(_ *clientapi.Config, deps *clientapi.Deps) { deps.Observer = c }

func (*routeCounter) Now() time.Duration                      { return 0 }
func (*routeCounter) OnRequest(clientapi.RequestAttempt)      {}
func (*routeCounter) OnKeepAliveAck(clientapi.KeepAliveAck)   {}
func (*routeCounter) OnSessionChange(clientapi.SessionChange) {}

func (c *routeCounter) ForCluster(string) clientapi.Observer {
	c.dialCount.Add(1)
	return c
}

func (c *routeCounter) OnResponse(_ clientapi.RequestAttempt, f *lockstepv1.NodeFrame) {
	if f.GetRoutes() != nil {
		c.tableReadCount.Add(1)
	}
	if f.GetRejection().GetReason() == lockstepv1.Reason_REASON_MOVED {
		c.redirectCount.Add(1)
	}
}
