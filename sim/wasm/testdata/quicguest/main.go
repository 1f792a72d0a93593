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
	w := newWorld()
	go serve(must(w.server.Listen(":7000")))
	var talking sync.WaitGroup
	for _, name := range []string{"alice", "bob"} {
		talking.Go(func() { w.talk(name, trips, idle) })
	}
	talking.Wait()
	fmt.Printf("%v, trace %x, after %v\n", w.net.Tally(), w.trace.Sum64(), w.clock.Since(w.began))
}

func must[T any](result T, err error) T {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
	return result
}

// world is a server and two clients on a network that loses one packet in twenty.
type world struct {
	clock  clockwork.Clock
	began  time.Time
	net    *datagrams.Net
	trace  interface{ Sum64() uint64 }
	server *quic.Network
	at     string
	client map[string]*quic.Network
}

func newWorld() *world {
	w := &world{clock: clockwork.NewRealClock(), client: map[string]*quic.Network{}}
	w.began = w.clock.Now()
	var seed [16]byte
	_, _ = crand.Read(seed[:]) // the host provides seeded random bytes
	trace := fnv.New64a()
	w.trace = trace
	w.net = datagrams.New(simnet.Deps{
		Mono:  w.clock,
		Rand:  rand.New(rand.NewPCG(binary.LittleEndian.Uint64(seed[:]), binary.LittleEndian.Uint64(seed[8:]))),
		Trace: func(h simnet.Event) { fmt.Fprintln(trace, h) },
	}, datagrams.DefaultConfig())

	valid := certs.Validity{Now: w.began, For: 1000 * time.Hour}
	ca := must(certs.NewCA("guest", valid))
	root := must(ca.Pair())
	host := func(name string, pair certs.Pair) *quic.Network {
		own := must(certs.Load(root.Cert, pair, w.clock.Now))
		h := w.net.Host(name)
		h.SetResetKey(own.ResetKey())
		w.at = h.Address(7000)
		return must(quic.New(quic.DefaultConfig(), quic.Deps{
			Sockets: h.Sockets, Auth: authn.Fixed(own),
		}))
	}
	for _, name := range []string{"alice", "bob"} {
		w.client[name] = host(name, must(ca.IssueClient(name, valid)))
	}
	w.server = host("n1", must(ca.IssueNode("n1", nil, valid)))
	q := simnet.Quality{Latency: 500 * time.Microsecond, Jitter: time.Millisecond, Loss: 0.05, Reorder: 0.02, Duplicate: 0.02}
	for name := range w.client {
		w.net.SetLink(name, "n1", q)
		w.net.SetLink("n1", name, q)
	}
	return w
}

func serve(l transport.Listener) {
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

// talk performs the given number of round trips, stays idle for the given time, and then performs one more.
func (w *world) talk(name string, trips int, idle time.Duration) {
	conn := must(w.client[name].Dial(context.Background(), w.at))
	fmt.Println(name, "connected to", conn.Peer(), "after", w.clock.Since(w.began))
	stream := must(conn.OpenStream(context.Background(), transport.PurposeOps))
	message := make([]byte, 100)
	trip := func() {
		must(stream.Write(message))
		must(io.ReadFull(stream, message))
	}
	for range trips {
		trip()
	}
	fmt.Println(name, "talked", trips, "times after", w.clock.Since(w.began))
	w.clock.Sleep(idle)
	trip()
	fmt.Println(name, "was idle", idle, "until", w.clock.Since(w.began))
}
