// Command quicguest runs QUIC over simulated datagrams. The test runs it twice with the same seed and compares the
// output. It takes two arguments: the number of round trips per client, and how long to stay idle afterward.
package main

import (
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/quic"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

func main() {
	trips, idle := must(strconv.Atoi(os.Args[1])), must(time.ParseDuration(os.Args[2]))
	w := newTestNetwork()
	go serveEcho(must(w.server.Listen(":7000")))
	var wg sync.WaitGroup
	for _, name := range []string{"alice", "bob"} {
		wg.Go(func() { w.runRoundTrips(name, trips, idle) })
	}
	wg.Wait()
	fmt.Printf("%v, trace %x, after %v\n", w.net.EventCounts(), w.traceHash.Sum64(), w.clock.Since(w.startedAt))
}

func must[T any](result T, err error) T {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
	return result
}

// testNetwork is a server and two clients on a network that loses one packet in twenty.
type testNetwork struct {
	clock         clockwork.Clock
	startedAt     time.Time
	net           *datagrams.Net
	traceHash     interface{ Sum64() uint64 }
	server        *quic.Network
	serverAddress string
	clientsByName map[string]*quic.Network
}

func newTestNetwork() *testNetwork {
	w := &testNetwork{clock: clockwork.NewRealClock(), clientsByName: map[string]*quic.Network{}}
	w.startedAt = w.clock.Now()
	var seed [16]byte
	_, _ = crand.Read(seed[:]) // the host provides seeded random bytes
	trace := fnv.New64a()
	w.traceHash = trace
	w.net = datagrams.New(simnet.Deps{
		Clock:   w.clock,
		Rand:    rand.New(rand.NewPCG(binary.LittleEndian.Uint64(seed[:]), binary.LittleEndian.Uint64(seed[8:]))),
		OnEvent: func(h simnet.Event) { fmt.Fprintln(trace, h) },
	}, datagrams.DefaultConfig())

	valid := certs.Validity{IssuedAt: w.startedAt, Lifetime: 1000 * time.Hour}
	ca := must(certs.NewCA("guest", valid))
	root := must(ca.KeyPair())
	host := func(name string, pair certs.KeyPair) *quic.Network {
		own := must(certs.Load(root.Cert, pair, w.clock.Now))
		h := w.net.AddHost(name)
		h.SetResetKey(own.StatelessResetKey())
		w.serverAddress = h.Address(7000)
		return must(quic.New(quic.DefaultConfig(), quic.Deps{
			ListenPacket: h.ListenPacket, Auth: authn.NewStatic(own),
		}))
	}
	for _, name := range []string{"alice", "bob"} {
		w.clientsByName[name] = host(name, must(ca.IssueClient(name, valid)))
	}
	w.server = host("n1", must(ca.IssueNode("n1", nil, valid)))
	q := simnet.LinkQuality{Latency: 500 * time.Microsecond, Jitter: time.Millisecond, LossRate: 0.05, ReorderRate: 0.02, DuplicateRate: 0.02}
	for name := range w.clientsByName {
		w.net.SetLink(name, "n1", q)
		w.net.SetLink("n1", name, q)
	}
	return w
}

func serveEcho(l transport.Listener) {
	ctx := context.Background()
	for {
		conn, err := l.Accept(ctx)
		if err != nil {
			return
		}
		go func() {
			for {
				stream, err := conn.AcceptStream(ctx)
				if err != nil {
					return
				}
				go func() { _, _ = io.Copy(stream, stream) }()
			}
		}()
	}
}

// runRoundTrips performs the given number of round trips, stays idle for the given time, and then performs one more.
func (n *testNetwork) runRoundTrips(name string, trips int, idle time.Duration) {
	conn := must(n.clientsByName[name].Dial(context.Background(), n.serverAddress))
	fmt.Println(name, "connected to", conn.Peer(), "after", n.clock.Since(n.startedAt))
	stream := must(conn.OpenStream(context.Background(), transport.PurposeOps))
	message := make([]byte, 100)
	trip := func() {
		must(stream.Write(message))
		must(io.ReadFull(stream, message))
	}
	for range trips {
		trip()
	}
	fmt.Println(name, "talked", trips, "times after", n.clock.Since(n.startedAt))
	n.clock.Sleep(idle)
	trip()
	fmt.Println(name, "was idle", idle, "until", n.clock.Since(n.startedAt))
}
