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
	roleAttacker      = "attacker"
	envAdminAddresses = "LOCKSTEP_E2E_ADMINS"
	envRedisAddresses = "LOCKSTEP_E2E_REDIS"
	baselineLoadName  = "harmless"
)

// attackSpec describes an attack by an authenticated client with limited permissions.
type attackSpec struct {
	name string
	// permissions lists the attacker's permissions on its prefix, if any.
	permissions string
	// run attacks until the process is killed or an error occurs. If nil, the combinedAttacks run
	// concurrently.
	run             func(h *attackClient) error
	combinedAttacks []string
	// hasSetupPhase is set if run first acquires locks. Each attacking session must then call
	// finishSetup.
	hasSetupPhase bool
	// targetsGateways is set for HTTP and Redis attacks, during which new clients must still be
	// able to acquire locks.
	targetsGateways bool
}

var attackSpecs = []attackSpec{
	{name: "requests and listings", permissions: "acquire,value", run: (*attackClient).floodSessionsAndListings},
	{name: "random requests", run: (*attackClient).floodRandomRequests},
	{name: "requests for deep paths", permissions: "acquire", run: (*attackClient).floodDeepPaths},
	{name: "queues and unread responses", permissions: "acquire", run: (*attackClient).floodWaitQueue},
	{name: "large listings", permissions: "acquire", run: (*attackClient).floodLockListings, hasSetupPhase: true},
	{name: "states of sessions", permissions: "acquire", run: (*attackClient).floodSessionStateReads, hasSetupPhase: true},
	{name: "searches for deadlocks", permissions: "acquire", run: (*attackClient).floodDeadlocks, hasSetupPhase: true},
	{name: "searches in nested sessions", permissions: "acquire", run: (*attackClient).floodNestedDeadlockChecks, hasSetupPhase: true},
	{name: "long requests", run: (*attackClient).floodOversizedRequests},
	{name: "changes of rules", permissions: "admin", run: (*attackClient).floodRuleChanges},
	{name: "locks and values left behind", permissions: "admin", run: (*attackClient).leavePersistentState},
	{name: "long names and labels", permissions: "acquire", run: (*attackClient).floodLongNames},
	{name: "stated ages", permissions: "admin", run: (*attackClient).floodWoundWait},
	{name: "key of a node that is no member", run: (*attackClient).impersonatePeer},
	{name: "foreign host", run: (*attackClient).attemptDNSRebinding},
	{name: "watches", permissions: "acquire", run: (*attackClient).floodWatches},
	{name: "heartbeats", permissions: "acquire", run: (*attackClient).floodHeartbeats},
	{name: "searches of the history", permissions: "acquire", run: (*attackClient).floodAuditSearches},
	{name: "handshakes", run: func(h *attackClient) error { return h.floodHandshakes("127.0.0.1") }},
	{name: "handshakes from many addresses", run: func(h *attackClient) error {
		var hosts []string
		for i := range 250 {
			hosts = append(hosts, fmt.Sprintf("127.9.%d.%d", i/100, i%100+1))
		}
		return h.floodHandshakes(hosts...)
	}},
	{name: "slow handshakes over TCP", run: (*attackClient).sendSlowHandshakes},
	{name: "useless frames over TCP", run: (*attackClient).floodTransportFrames},
	{name: "gateway: frames of HTTP2", run: (*attackClient).floodHTTP2Frames, targetsGateways: true},
	{name: "gateway: costly bodies", run: (*attackClient).sendCostlyHTTPBodies, targetsGateways: true},
	{name: "gateway: idle sockets", run: (*attackClient).holdIdleSockets, targetsGateways: true},
	{name: "gateway: Redis pipelines", run: (*attackClient).floodRedisPipelines, targetsGateways: true},
	{name: "five at once", permissions: "admin", combinedAttacks: []string{
		"random requests", "requests for deep paths", "locks and values left behind", "watches", "handshakes",
	}},
	{name: "all at once", permissions: "admin"},
}

func (a attackSpec) attackerNames() (names []string) {
	switch {
	case a.run != nil:
		return []string{a.name}
	case a.combinedAttacks != nil:
		return a.combinedAttacks
	}
	for _, other := range attackSpecs {
		if other.run != nil {
			names = append(names, other.name)
		}
	}
	return names
}

type attackClient struct {
	network                           transport.Network
	nodeAddrs, adminAddrs, redisAddrs []string
	sessionsInSetup                   atomic.Int32
	// announceStart starts the measurement. Only the first call has an effect.
	announceStart func()
}

// finishSetup records that one attacking session has completed its setup.
func (a *attackClient) finishSetup() {
	if a.sessionsInSetup.Add(-1) == 0 {
		a.announceStart()
	}
}

// runAttacker attacks until it is killed.
func runAttacker() error {
	name := os.Getenv(envLockPath)
	if name == baselineLoadName {
		cores, err := strconv.ParseFloat(os.Getenv(envSessionTTL), 64)
		fmt.Println("attacking")
		burnCPU(cores)
		return err
	}
	network, err := newNetworkWithCert(os.Getenv("LOCKSTEP_DATA"), pki.ClientCertFile, pki.ClientKeyFile)
	if err != nil {
		return err
	}
	for _, a := range attackSpecs {
		if a.name == name {
			h := &attackClient{
				network: network, nodeAddrs: strings.Split(os.Getenv(envResourceURL), ","),
				adminAddrs: strings.Split(os.Getenv(envAdminAddresses), ","),
			}
			h.redisAddrs = strings.Split(os.Getenv(envRedisAddresses), ",")
			h.announceStart = sync.OnceFunc(func() { fmt.Println("attacking") })
			if !a.hasSetupPhase {
				h.announceStart()
			}
			time.AfterFunc(20*time.Second, h.announceStart) // concurrent attacks may keep setup from finishing
			return a.run(h)
		}
	}
	return errors.New("no such attack: " + name)
}

// newNetworkWithCert returns a network that uses the given certificate and key files in dir.
func newNetworkWithCert(dir, cert, key string) (transport.Network, error) {
	read := func(name string) []byte {
		data, _ := os.ReadFile(filepath.Join(dir, name)) // Load reports what is missing
		return data
	}
	own, err := certs.Load(read(pki.CAFile), certs.KeyPair{Cert: read(cert), Key: read(key)}, time.Now)
	if err != nil {
		return nil, err
	}
	return quictcp.New(quictcp.DefaultConfig(attackerTransport()), quictcp.Deps{Auth: authn.NewStatic(own)})
}

func attackerTransport() transport.Name {
	return cmp.Or(transport.Name(os.Getenv(clientconfig.EnvTransport)), transport.TCP)
}

func (a *attackClient) openClient(ctx context.Context) (*client.Client, error) {
	dir := os.Getenv("LOCKSTEP_DATA")
	file := func(name string) string { return filepath.Join(dir, name) }
	return client.Open(ctx, client.WithEndpoints(a.nodeAddrs...),
		client.WithTLSFiles(file(pki.CAFile), file(pki.ClientCertFile), file(pki.ClientKeyFile)))
}

// floodSessionsAndListings opens sessions and lists locks as fast as possible, reading only half of
// the responses. It also sends large, truncated requests.
func (a *attackClient) floodSessionsAndListings() error {
	session := &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
		Secret: []byte("a secret with at least 16 bytes"), TtlNs: int64(time.Hour), GraceNs: int64(20 * time.Minute),
	}}}
	listing := &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Limit: 10_000}}}
	for _, address := range a.nodeAddrs {
		for range 5 {
			go a.floodRequest(address, session, true /* reads */)
			go a.floodRequest(address, listing, true /* reads */)
			go a.floodRequest(address, listing, false /* reads */)
			go a.floodRequest(address, nil, false /* reads */)
		}
	}
	select {}
}

// floodOversizedRequests sends invalid requests that are slow to decode.
func (a *attackClient) floodOversizedRequests() error {
	open := &lockstepv1.OpenSession{EnclosingOwners: slices.Repeat([]*lockstepv1.OpenSession_EnclosingOwner{{}}, 30_000)}
	for _, address := range a.nodeAddrs {
		for range 5 {
			go a.floodRequest(address, &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: open}},
				true /* reads */)
		}
	}
	select {}
}

// floodRequest sends a request as fast as possible over dedicated connections. If request is nil, it sends
// large, truncated requests.
func (a *attackClient) floodRequest(address string, request *lockstepv1.ClientFrame, reads bool) {
	frames := transport.AppendFrame(nil, make([]byte, 1<<20))[:1<<20]
	if request != nil {
		frames = frames[:0]
		for range 100 {
			frames, _ = transport.AppendMessage(frames, request) // encoding cannot fail
		}
	}
	for {
		conn, err := a.network.Dial(context.Background(), address)
		if err != nil {
			continue
		}
		for conn.Context().Err() == nil {
			stream, err := a.openStream(conn, transport.PurposeOps)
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

// openStream opens a stream and sends a Hello.
func (a *attackClient) openStream(conn transport.Conn, purpose transport.StreamPurpose) (transport.Stream, error) {
	stream, err := conn.OpenStream(conn.Context(), purpose)
	if err != nil {
		return nil, err
	}
	valid := &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: client.ProtocolVersion}
	hello, _ := transport.AppendMessage(nil, valid)
	_, err = stream.Write(hello)
	return stream, err
}

func (a *attackClient) floodRandomRequests() error {
	for i, address := range a.nodeAddrs {
		go func() {
			r := &nodestest.RequestGenerator{Rand: rand.New(rand.NewPCG(1, uint64(i))), SessionSecret: make([]byte, 32)}
			for {
				conn, err := a.network.Dial(context.Background(), address)
				if err != nil {
					continue
				}
				for conn.Context().Err() == nil {
					stream, err := a.openStream(conn, transport.PurposeOps)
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

// floodWatches opens many overlapping watches and generates as many events as possible.
func (a *attackClient) floodWatches() error {
	for _, address := range a.nodeAddrs {
		for range 10 {
			go a.keepWatchesOpen(address, 1024 /* as many as a stream may have */)
		}
	}
	for {
		c, err := a.openClient(context.Background())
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

// keepWatchesOpen keeps the given number of root watches open on one stream.
func (a *attackClient) keepWatchesOpen(address string, watches int) {
	for {
		conn, err := a.network.Dial(context.Background(), address)
		if err != nil {
			continue
		}
		for conn.Context().Err() == nil {
			stream, err := a.openStream(conn, transport.PurposeWatch)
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

// floodHandshakes connects from the given hosts as fast as possible, with missing or untrusted certificates.
func (a *attackClient) floodHandshakes(hosts ...string) error {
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
	untrusted := &tls.Config{
		InsecureSkipVerify: true, NextProtos: []string{quic.ALPNProtocol, tcp.ALPNProtocol}, Certificates: []tls.Certificate{own},
	}
	none := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{quic.ALPNProtocol, tcp.ALPNProtocol}}
	dialers := max(len(hosts), 60)
	if attackerTransport() != transport.QUIC {
		a.runOnSockets(dialers, hosts, func(i int, socket net.Conn) {
			_, _ = io.Copy(io.Discard, tls.Client(socket, []*tls.Config{untrusted, none}[i%2])) // until it is rejected
		})
		select {}
	}
	for i := range dialers {
		packets, err := quic.ListenUDP(net.JoinHostPort(hosts[i%len(hosts)], "0"))
		if err != nil {
			return err
		}
		from := &quicgo.Transport{Conn: packets}
		to, err := net.ResolveUDPAddr("udp", a.nodeAddrs[i%len(a.nodeAddrs)])
		if err != nil {
			return err
		}
		go func() {
			for {
				for _, cfg := range []*tls.Config{untrusted, none} {
					if conn, err := from.Dial(context.Background(), to, cfg, nil); err == nil {
						_ = conn.CloseWithError(0, "") // it is rejected anyway
					}
				}
			}
		}()
	}
	select {}
}
