//go:build unix

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/transport"
	"lockstep/transport/certs/pki"
)

// These attackers are not authorized to use the cluster. If an attack succeeds, the attacker exits,
// which fails the benchmark.

// nonMemberNode is a node that has a certificate but was never a member.
const nonMemberNode = "n9"

// impersonatePeer uses a non-member's key to pose as a peer with cluster data and relay requests as the operator.
func (a *attackClient) impersonatePeer() error {
	asNode, err := newNetworkWithCert(os.Getenv("LOCKSTEP_DATA"), pki.NodeCertFile, pki.NodeKeyFile)
	if err != nil {
		return err
	}
	admitted := make(chan error)
	for _, address := range a.nodeAddrs {
		asClient, err := a.network.Dial(context.Background(), address)
		if err != nil {
			return err
		}
		first := &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: client.ProtocolVersion}
		welcome, err := exchangeHello(asClient, transport.PurposeOps, first)
		if err != nil {
			return err
		}
		for range 5 {
			go func() {
				for !tryRelayAsOperator(asNode, address, welcome) {
					continue
				}
				admitted <- errors.New("a node has accepted a relay from " + nonMemberNode)
			}()
		}
	}
	return <-admitted
}

// tryRelayAsOperator tries to open a relay stream on behalf of the operator, until the node accepts it or closes
// the connection. The node argument is the Welcome message that the node sent to a regular client.
func tryRelayAsOperator(asNode transport.Network, address string, welcome *lockstepv1.Welcome) (accepted bool) {
	conn, err := asNode.Dial(context.Background(), address)
	if err != nil {
		return false
	}
	defer conn.Close("done")
	hello := func(h *lockstepv1.Hello) *lockstepv1.Hello {
		h.Version, h.Cluster = welcome.GetVersion(), welcome.GetCluster()
		h.Epoch, h.FromNode, h.ToNode = welcome.GetEpoch(), nonMemberNode, welcome.GetNode()
		return h
	}
	for conn.Context().Err() == nil {
		handshake := &lockstepv1.PeerHandshake{
			DiskId: fmt.Sprintf("%032x", rand.Uint64()), ClusterId: welcome.GetClusterId(), StartCount: 1, ProcessId: rand.Uint64(),
			Term: 1, LastTerm: 1, LastIndex: 1,
		}
		// Continue regardless of the response.
		_, _ = exchangeHello(conn, transport.PurposeHeartbeat, hello(&lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER, Handshake: handshake}))
		response, err := exchangeHello(conn, transport.PurposeOps, hello(&lockstepv1.Hello{
			Kind: lockstepv1.Hello_KIND_RELAY, RelayedPrincipal: "operator", RelayedConnection: 1,
		}))
		if err == nil && response.GetProblem() == nil {
			return true
		}
	}
	return false
}

// exchangeHello sends a Hello on a new stream, reads the response and closes the stream.
func exchangeHello(conn transport.Conn, purpose transport.StreamPurpose, hello *lockstepv1.Hello) (*lockstepv1.Welcome, error) {
	stream, err := conn.OpenStream(conn.Context(), purpose)
	if err != nil {
		return nil, err
	}
	defer stream.Reset()
	frame, _ := transport.AppendMessage(nil, hello) // encoding cannot fail
	if _, err := stream.Write(frame); err != nil {
		return nil, err
	}
	welcome := new(lockstepv1.Welcome)
	err = transport.ReadMessage(transport.NewFrameReader(stream, transport.MaxFrameSize), welcome)
	if p := welcome.GetProblem(); p.GetCode() == lockstepv1.Code_CODE_INCOMPATIBLE_VERSION {
		panic("the attack gets no further than its Hello: " + p.GetDetail())
	}
	return welcome, err
}

func (a *attackClient) attemptDNSRebinding() error {
	const connections = 6
	browser := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	served := make(chan error)
	for i := range connections * len(a.adminAddrs) {
		request, err := http.NewRequestWithContext(context.Background(), http.MethodGet,
			"http://"+a.adminAddrs[i%len(a.adminAddrs)]+"/metrics", nil)
		if err != nil {
			return err
		}
		request.Host = "attacker.example"
		go func() {
			for {
				response, err := browser.Do(request)
				if err != nil {
					continue
				}
				_, _ = io.Copy(io.Discard, response.Body) // only the status matters
				response.Body.Close()
				if response.StatusCode == http.StatusOK {
					served <- errors.New("a node has served its metrics for a foreign host")
				}
			}
		}()
	}
	return <-served
}
