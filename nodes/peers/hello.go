package peers

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// SendHello sends a Hello on a new stream and returns the Welcome, which may contain a rejection.
func SendHello(ctx context.Context, conn transport.Conn, purpose transport.StreamPurpose, hello *lockstepv1.Hello) (*lockstepv1.Welcome,
	error,
) {
	stream, err := conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	defer stream.Reset()
	defer context.AfterFunc(ctx, stream.Reset)()
	if err := writeMessage(stream, hello); err != nil {
		return nil, err
	}
	welcome := new(lockstepv1.Welcome)
	return welcome, transport.ReadMessage(transport.NewFrameReader(stream, transport.MaxFrameSize), welcome)
}

func writeMessage(stream transport.Stream, m proto.Message) error {
	frame, err := transport.AppendMessage(nil, m)
	if err != nil {
		return err
	}
	_, err = stream.Write(frame)
	return err
}

func (m *Manager) newHello(node string, kind lockstepv1.Hello_Kind, hello *lockstepv1.Hello) *lockstepv1.Hello {
	full := new(lockstepv1.Hello)
	if hello != nil {
		full = proto.CloneOf(hello)
	}
	full.Kind = kind
	full.Version = ProtocolVersion
	full.Cluster = m.cfg.Cluster
	full.Epoch = m.advertisedEpoch(nil)
	full.Agent = m.cfg.UserAgent
	full.FromNode = m.cfg.Node
	full.ToNode = node
	return full
}

func versionMismatchAdvice(hello *lockstepv1.Hello) string {
	switch {
	case hello.GetKind() == lockstepv1.Hello_KIND_CLIENT && hello.GetVersion() < ProtocolVersion:
		return "upgrade the lockstep CLI or rebuild the application with a newer client library"
	case hello.GetKind() == lockstepv1.Hello_KIND_CLIENT:
		return "upgrade the nodes or use a client that matches their version"
	default:
		return "run the same version on all nodes; rolling upgrades between these versions are not supported"
	}
}

func (m *Manager) checkHello(peer transport.Peer, hello *lockstepv1.Hello, purpose transport.StreamPurpose) *lockstepv1.Problem {
	if hello.GetVersion() != ProtocolVersion {
		return newProblem(lockstepv1.Code_CODE_INCOMPATIBLE_VERSION,
			"this node uses protocol version %d, not %d: %s", ProtocolVersion, hello.GetVersion(), versionMismatchAdvice(hello))
	}
	var rejected *lockstepv1.Problem
	switch kind := hello.GetKind(); kind {
	case lockstepv1.Hello_KIND_CLIENT:
		if peer.Node != "" {
			return newProblem(lockstepv1.Code_CODE_NOT_PERMITTED, "the certificate belongs to node %s: use a client certificate", peer.Node)
		}
		if hello.GetHandshake() != nil { // the response would reveal every member's disk ID
			return newProblem(lockstepv1.Code_CODE_NOT_PERMITTED, "only nodes may send an introduction")
		}
		rejected = m.checkClientHello(hello)
	case lockstepv1.Hello_KIND_RELAY, lockstepv1.Hello_KIND_PEER:
		rejected = m.checkNodeHello(peer, hello)
	case lockstepv1.Hello_KIND_UNSPECIFIED:
		rejected = newProblem(lockstepv1.Code_CODE_INVALID, "the Hello has no kind")
	default:
		rejected = newProblem(lockstepv1.Code_CODE_INVALID, "unknown Hello kind %d", kind)
	}
	if err := m.revocationReason(peer); rejected == nil && err != nil {
		return newProblem(lockstepv1.Code_CODE_NOT_PERMITTED, "%v", err)
	}
	if rejected != nil || hello.GetHandshake() != nil {
		return rejected
	}
	if m.findHandler(hello.GetKind(), purpose) == nil {
		return newProblem(lockstepv1.Code_CODE_INVALID, "unsupported stream purpose %d for %s", purpose, hello.GetKind())
	}
	return nil
}

func (m *Manager) checkClientHello(hello *lockstepv1.Hello) *lockstepv1.Problem {
	if cluster := hello.GetCluster(); cluster != "" && cluster != m.cfg.Cluster {
		return m.wrongClusterProblem(cluster, "the endpoints")
	}
	if epoch, mine := hello.GetEpoch(), m.advertisedEpoch(hello); epoch != 0 && epoch != mine {
		return newProblem(lockstepv1.Code_CODE_WRONG_EPOCH, "this cluster is in epoch %d, not %d: "+
			"it was restored from a backup, which invalidated all earlier sessions; open a new session", mine, epoch)
	}
	mine := m.identity.ClusterID()
	if id := hello.GetClusterId(); id != "" && mine != "" && id != mine {
		return newProblem(lockstepv1.Code_CODE_WRONG_CLUSTER,
			"reached a different cluster that is also named %q (ID %s, expected %s): check the endpoints", m.cfg.Cluster, mine, id)
	}
	return nil
}

func (m *Manager) checkNodeHello(peer transport.Peer, hello *lockstepv1.Hello) *lockstepv1.Problem {
	switch {
	case peer.Node == "":
		return newProblem(lockstepv1.Code_CODE_NOT_PERMITTED,
			"%q does not have a node certificate: only nodes may send %s", peer.Principal, hello.GetKind())
	case peer.Node != hello.GetFromNode():
		return newProblem(lockstepv1.Code_CODE_NOT_PERMITTED,
			"the certificate is for node %s, but the Hello is from node %q", peer.Node, hello.GetFromNode())
	case hello.GetCluster() != m.cfg.Cluster:
		return m.wrongClusterProblem(hello.GetCluster(), "the cluster name and member addresses")
	case hello.GetToNode() != m.cfg.Node:
		return newProblem(lockstepv1.Code_CODE_INVALID,
			"this is node %s, not %q: check the member addresses", m.cfg.Node, hello.GetToNode())
	}
	// Don't compare epochs, because a node with an empty disk does not have one yet. Nodes compare
	// cluster IDs in their handshakes instead.
	return nil
}

// advertisedEpoch returns the epoch of this node's data. If the node has no data yet, it returns the highest
// epoch seen from peers or in the given Hello, since that is the epoch it will replicate. If the disk
// already has a cluster ID, epochs from other clusters are ignored. This keeps a node that missed a
// restore from advertising the new epoch while it is still loading its old data.
func (m *Manager) advertisedEpoch(hello *lockstepv1.Hello) uint64 {
	if m.deps.Epoch == nil {
		return m.cfg.Epoch
	}
	if epoch := m.deps.Epoch(); epoch != 0 {
		return epoch
	}
	mine, epoch := m.identity.ClusterID(), m.cfg.Epoch
	if mine == "" || hello.GetClusterId() == mine {
		epoch = max(epoch, hello.GetEpoch())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for cluster, peerEpoch := range m.peerEpochsByCluster {
		if mine == "" || cluster == mine {
			epoch = max(epoch, peerEpoch)
		}
	}
	return epoch
}

// observeEpoch records an epoch reported by a peer. If this changes the epoch that a node without data advertises, its
// clients are disconnected. They would otherwise associate new sessions with the old epoch.
func (m *Manager) observeEpoch(cluster string, epoch uint64) {
	before := m.advertisedEpoch(nil)
	m.mu.Lock()
	m.peerEpochsByCluster[cluster] = max(m.peerEpochsByCluster[cluster], epoch)
	m.mu.Unlock()
	if m.advertisedEpoch(nil) != before {
		m.DisconnectClients("cluster epoch changed; reconnect")
	}
}

// DisconnectClients disconnects all clients, causing them to reconnect or fail over.
func (m *Manager) DisconnectClients(reason string) {
	for _, conn := range m.sortedConns() {
		if conn.Peer().Node == "" {
			conn.Close(reason)
		}
	}
}

func (m *Manager) wrongClusterProblem(theirs, suspect string) *lockstepv1.Problem {
	return newProblem(lockstepv1.Code_CODE_WRONG_CLUSTER, "this is cluster %q, not %q: check %s", m.cfg.Cluster, theirs, suspect)
}

// sendWelcome sends the Welcome for a stream. rejected is nil if the stream is accepted.
func (m *Manager) sendWelcome(in *InboundStream, rejected *lockstepv1.Problem, handshake *lockstepv1.PeerHandshake) error {
	response := m.deps.NewWelcome()
	if response == nil || rejected.GetCode() == lockstepv1.Code_CODE_NOT_PERMITTED { // don't reveal member addresses
		response = new(lockstepv1.Welcome)
	}
	response.ClusterId = m.identity.ClusterID()
	response.Handshake = handshake
	response.Version = ProtocolVersion
	response.Cluster = m.cfg.Cluster
	response.Epoch = m.advertisedEpoch(in.Hello)
	response.Node = m.cfg.Node
	response.Problem = rejected
	in.WelcomeMembers = response.GetMembers()
	return writeMessage(in.Stream, response)
}

// sendWelcomeAndClose waits for the peer to read the Welcome before closing the stream. reason is nil
// unless the stream is rejected.
func (m *Manager) sendWelcomeAndClose(in *InboundStream, reason *lockstepv1.Problem, handshake *lockstepv1.PeerHandshake) {
	defer in.Stream.Reset()
	if m.sendWelcome(in, reason, handshake) != nil || in.Stream.CloseWrite() != nil {
		return
	}
	// Resetting the stream now could discard the response. The peer closes it after reading the response.
	io.Copy(io.Discard, io.LimitReader(in.Stream, maxRejectedDrainBytes))
}

func newProblem(code lockstepv1.Code, format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: code, Detail: fmt.Sprintf(format, args...)}
}
