//go:build unix

package e2e

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	quicgo "github.com/quic-go/quic-go"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientconfig"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
	"lockstep/transport/quic"
	"lockstep/transport/quictcp"
	"lockstep/transport/tcp"
)

const (
	roleAttacker = "attacker"
	envAdmins    = "LOCKSTEP_E2E_ADMINS"
	envRedis     = "LOCKSTEP_E2E_REDIS"
	// harmless is the process that generates CPU load for the baseline.
	harmless = "harmless"
)

// attack describes an attack by an authenticated client with limited permissions.
type attack struct {
	name string
	// permissions lists the attacker's permissions on its prefix, if any.
	permissions string
	// run attacks until the process is killed or an error occurs. If nil, the attacks in together run
	// concurrently.
	run      func(h *hostile) error
	together []string
	// prepares is set if run has a setup phase that acquires locks. Each attacking session must call
	// begin when its setup is complete.
	prepares bool
	// gateways is set for HTTP and Redis attacks, during which new clients must still be able to acquire locks.
	gateways bool
}

var attacks = []attack{
	{name: "requests and listings", permissions: "acquire,value", run: (*hostile).floods},
	{name: "random requests", run: (*hostile).random},
	{name: "requests for deep paths", permissions: "acquire", run: (*hostile).deepPaths},
	{name: "queues and unread responses", permissions: "acquire", run: (*hostile).queues},
	{name: "large listings", permissions: "acquire", run: (*hostile).listings, prepares: true},
	{name: "states of sessions", permissions: "acquire", run: (*hostile).states, prepares: true},
	{name: "searches for deadlocks", permissions: "acquire", run: (*hostile).deadlocks, prepares: true},
	{name: "searches in nested sessions", permissions: "acquire", run: (*hostile).nested, prepares: true},
	{name: "long requests", run: (*hostile).long},
	{name: "changes of rules", permissions: "admin", run: (*hostile).rules},
	{name: "locks and values left behind", permissions: "admin", run: (*hostile).leftBehind},
	{name: "long names and labels", permissions: "acquire", run: (*hostile).longNames},
	{name: "stated ages", permissions: "admin", run: (*hostile).ages},
	{name: "key of a node that is no member", run: (*hostile).oldNode},
	{name: "foreign host", run: (*hostile).foreignHost},
	{name: "watches", permissions: "acquire", run: (*hostile).watches},
	{name: "heartbeats", permissions: "acquire", run: (*hostile).heartbeats},
	{name: "searches of the history", permissions: "acquire", run: (*hostile).searches},
	{name: "handshakes", run: func(h *hostile) error { return h.handshakes("127.0.0.1") }},
	{name: "handshakes from many addresses", run: func(h *hostile) error {
		var hosts []string
		for i := range 250 {
			hosts = append(hosts, fmt.Sprintf("127.9.%d.%d", i/100, i%100+1))
		}
		return h.handshakes(hosts...)
	}},
	{name: "slow handshakes over TCP", run: (*hostile).slowHandshakes},
	{name: "useless frames over TCP", run: (*hostile).uselessFrames},
	{name: "gateway: frames of HTTP2", run: (*hostile).http2Frames, gateways: true},
	{name: "gateway: costly bodies", run: (*hostile).costlyBodies, gateways: true},
	{name: "gateway: idle sockets", run: (*hostile).silentSockets, gateways: true},
	{name: "gateway: Redis pipelines", run: (*hostile).redisPipelines, gateways: true},
	{name: "five at once", permissions: "admin", together: []string{
		"random requests", "requests for deep paths", "locks and values left behind", "watches", "handshakes",
	}},
	{name: "all at once", permissions: "admin"},
}

// processes returns the names of the attacks that run at the same time.
func (a attack) processes() (names []string) {
	switch {
	case a.run != nil:
		return []string{a.name}
	case a.together != nil:
		return a.together
	}
	for _, one := range attacks {
		if one.run != nil {
			names = append(names, one.name)
		}
	}
	return names
}

// hostile is the attacker.
type hostile struct {
	network transport.Network
	// nodes, admins and redis are the nodes' client, admin and Redis addresses.
	nodes, admins, redis []string
	// preparing is the number of attacking sessions that are still in their setup phase.
	preparing atomic.Int32
	// say announces the start of the attack, which starts the measurement. Only the first call has an effect.
	say func()
}

// begin records that one attacking session has completed its setup.
func (h *hostile) begin() {
	if h.preparing.Add(-1) == 0 {
		h.say()
	}
}

// runAttacker attacks until it is killed.
func runAttacker() error {
	name := os.Getenv(envPath)
	if name == harmless {
		cores, err := strconv.ParseFloat(os.Getenv(envTTL), 64)
		fmt.Println("attacking")
		burn(cores)
		return err
	}
	network, err := networkOf(os.Getenv("LOCKSTEP_DATA"), pki.ClientFile, pki.ClientKeyFile)
	if err != nil {
		return err
	}
	for _, a := range attacks {
		if a.name == name {
			h := &hostile{network: network, nodes: strings.Split(os.Getenv(envResource), ","), admins: strings.Split(os.Getenv(envAdmins), ",")}
			h.redis = strings.Split(os.Getenv(envRedis), ",")
			h.say = sync.OnceFunc(func() { fmt.Println("attacking") })
			if !a.prepares {
				h.say()
			}
			time.AfterFunc(20*time.Second, h.say) // concurrent attacks may keep setup from finishing
			return a.run(h)
		}
	}
	return errors.New("no such attack: " + name)
}

// networkOf returns a network that uses the given certificate and key files in dir.
func networkOf(dir, cert, key string) (transport.Network, error) {
	read := func(name string) []byte {
		data, _ := os.ReadFile(filepath.Join(dir, name)) // Load reports what is missing
		return data
	}
	own, err := certs.Load(read(pki.CAFile), certs.KeyPair{Cert: read(cert), Key: read(key)}, time.Now)
	if err != nil {
		return nil, err
	}
	return quictcp.New(quictcp.DefaultConfig(attackersTransport()), quictcp.Deps{Auth: authn.NewStatic(own)})
}

// attackersTransport returns the transport set in the environment, or the client default.
func attackersTransport() transport.Name {
	return cmp.Or(transport.Name(os.Getenv(clientconfig.EnvTransport)), transport.TCP)
}

// client returns a regular client with the attacker's certificate.
func (h *hostile) client(ctx context.Context) (*client.Client, error) {
	dir := os.Getenv("LOCKSTEP_DATA")
	file := func(name string) string { return filepath.Join(dir, name) }
	return client.Open(ctx, client.WithEndpoints(h.nodes...),
		client.WithTLSFiles(file(pki.CAFile), file(pki.ClientFile), file(pki.ClientKeyFile)))
}

// floods opens sessions and lists locks as fast as possible, reading only half of the responses. It
// also sends large, truncated requests.
func (h *hostile) floods() error {
	session := &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
		Secret: []byte("a secret with at least 16 bytes"), TtlNs: int64(time.Hour), GraceNs: int64(20 * time.Minute),
	}}}
	listing := &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Limit: 10_000}}}
	for _, address := range h.nodes {
		for range 5 {
			go h.flood(address, session, true /* reads */)
			go h.flood(address, listing, true /* reads */)
			go h.flood(address, listing, false /* reads */)
			go h.flood(address, nil, false /* reads */)
		}
	}
	select {}
}

// long sends invalid requests that are slow to decode.
func (h *hostile) long() error {
	open := &lockstepv1.OpenSession{EnclosingOwners: slices.Repeat([]*lockstepv1.OpenSession_EnclosingOwner{{}}, 30_000)}
	for _, address := range h.nodes {
		for range 5 {
			go h.flood(address, &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: open}}, true /* reads */)
		}
	}
	select {}
}

// flood sends a request as fast as possible over dedicated connections. If request is nil, it sends
// large, truncated requests.
func (h *hostile) flood(address string, request *lockstepv1.ClientFrame, reads bool) {
	frames := transport.AppendFrame(nil, make([]byte, 1<<20))[:1<<20]
	if request != nil {
		frames = frames[:0]
		for range 100 {
			frames, _ = transport.AppendMessage(frames, request) // encoding cannot fail
		}
	}
	for {
		conn, err := h.network.Dial(context.Background(), address)
		if err != nil {
			continue
		}
		for conn.Context().Err() == nil {
			stream, err := h.open(conn, transport.PurposeOps)
			if err != nil {
				break
			}
			if reads {
				go func() { _, _ = io.Copy(io.Discard, stream) }() // until the node ends the stream
			}
			for err == nil {
				_, err = stream.Write(frames)
				if request == nil {
					break // the next stream begins another request
				}
			}
		}
	}
}

// open opens a stream and sends a Hello.
func (h *hostile) open(conn transport.Conn, purpose transport.StreamPurpose) (transport.Stream, error) {
	stream, err := conn.OpenStream(conn.Context(), purpose)
	if err != nil {
		return nil, err
	}
	valid := &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: client.ProtocolVersion}
	hello, _ := transport.AppendMessage(nil, valid)
	_, err = stream.Write(hello)
	return stream, err
}

// random sends requests of all kinds.
func (h *hostile) random() error {
	for i, address := range h.nodes {
		go func() {
			r := &nodestest.RequestGenerator{Rand: rand.New(rand.NewPCG(1, uint64(i))), Secret: make([]byte, 32)}
			for {
				conn, err := h.network.Dial(context.Background(), address)
				if err != nil {
					continue
				}
				for conn.Context().Err() == nil {
					stream, err := h.open(conn, transport.PurposeOps)
					if err != nil {
						break
					}
					go func() { _, _ = io.Copy(io.Discard, stream) }() // until the node ends the stream
					for id := uint64(1); err == nil; id++ {
						f := r.NextRequest()
						f.Id = id
						frame, _ := transport.AppendMessage(nil, f) // encoding cannot fail
						_, err = stream.Write(frame)
					}
				}
			}
		}()
	}
	select {}
}

// watches opens many overlapping watches and generates as many events as possible.
func (h *hostile) watches() error {
	for _, address := range h.nodes {
		for range 10 {
			go h.watch(address, 1024 /* as many as a stream may have */)
		}
	}
	for {
		c, err := h.client(context.Background())
		if err != nil {
			continue
		}
		var all sync.WaitGroup
		for i := range 8 {
			all.Go(func() {
				for err := error(nil); err == nil; {
					err = c.Do(context.Background(), fmt.Sprintf("/hostile/%d", i), func(context.Context, *client.Grant) error { return nil })
				}
			})
		}
		all.Wait()
		_ = c.Close() // never fails
	}
}

// watch keeps the given number of root watches open on one stream.
func (h *hostile) watch(address string, watches int) {
	for {
		conn, err := h.network.Dial(context.Background(), address)
		if err != nil {
			continue
		}
		for conn.Context().Err() == nil {
			stream, err := h.open(conn, transport.PurposeWatch)
			if err != nil {
				break
			}
			var frames []byte
			for i := range watches {
				frames, _ = transport.AppendMessage(frames, &lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{ // cannot fail
					Start: &lockstepv1.StartWatch{Watch: uint64(i + 1), Prefix: "/"},
				}})
			}
			go func() { _, _ = stream.Write(frames) }() // the node may not read all of them at once
			_, _ = io.Copy(io.Discard, stream)          // until the node ends the stream
		}
	}
}

// handshakes connects from the given hosts as fast as possible, with missing or untrusted certificates.
func (h *hostile) handshakes(hosts ...string) error {
	ca, err := certs.NewCA("another", certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour})
	if err != nil {
		return err
	}
	pair, err := ca.IssueClient("stranger", certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour})
	if err != nil {
		return err
	}
	own, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		return err
	}
	wrong := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{quic.ALPNProtocol, tcp.ALPNProtocol}, Certificates: []tls.Certificate{own}}
	none := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{quic.ALPNProtocol, tcp.ALPNProtocol}}
	dialers := max(len(hosts), 60)
	if attackersTransport() != transport.QUIC {
		h.sockets(dialers, hosts, func(i int, socket net.Conn) {
			_, _ = io.Copy(io.Discard, tls.Client(socket, []*tls.Config{wrong, none}[i%2])) // until it is rejected
		})
		select {}
	}
	for i := range dialers {
		packets, err := quic.ListenUDP(net.JoinHostPort(hosts[i%len(hosts)], "0"))
		if err != nil {
			return err
		}
		from := &quicgo.Transport{Conn: packets}
		to, err := net.ResolveUDPAddr("udp", h.nodes[i%len(h.nodes)])
		if err != nil {
			return err
		}
		go func() {
			for {
				for _, as := range []*tls.Config{wrong, none} {
					if conn, err := from.Dial(context.Background(), to, as, nil); err == nil {
						_ = conn.CloseWithError(0, "") // it is rejected anyway
					}
				}
			}
		}()
	}
	select {}
}
