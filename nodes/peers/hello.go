package peers

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// SayHello opens a stream that only carries a Hello, and returns the response. That may be a rejection.
func SayHello(ctx context.Context, conn transport.Conn, purpose transport.Purpose, hello *lockstepv1.Hello) (*lockstepv1.Welcome, error) {
	stream, err := conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	defer stream.Reset()
	defer context.AfterFunc(ctx, stream.Reset)()
	if err := send(stream, hello); err != nil {
		return nil, err
	}
	welcome := new(lockstepv1.Welcome)
	return welcome, transport.ReadMessage(transport.NewFrameReader(stream, transport.MaxFrame), welcome)
}

func send(stream transport.Stream, m proto.Message) error {
	frame, err := transport.AppendMessage(nil, m)
	if err != nil {
		return err
	}
	_, err = stream.Write(frame)
	return err
}

// hello returns the Hello of a stream that this node opens.
func (m *Manager) hello(node string, kind lockstepv1.Hello_Kind, hello *lockstepv1.Hello) *lockstepv1.Hello {
	full := new(lockstepv1.Hello)
	if hello != nil {
		full = proto.CloneOf(hello)
	}
	full.Kind = kind
	full.Version = Version
	full.Cluster = m.cfg.Cluster
	full.Epoch = m.epoch(nil)
	full.Agent = m.cfg.Agent
	full.FromNode = m.cfg.Node
	full.ToNode = node
	return full
}

// versionAdvice says what to do about a Hello of another version of the protocol.
func versionAdvice(hello *lockstepv1.Hello) string {
	switch {
	case hello.GetKind() == lockstepv1.Hello_KIND_CLIENT && hello.GetVersion() < Version:
		return "install the new version of lockstep, or build the program with the new client"
	case hello.GetKind() == lockstepv1.Hello_KIND_CLIENT:
		return "upgrade the nodes, or use a client of their version"
	default:
		return "run the same version on all nodes; a rolling upgrade between these two is not possible"
	}
}

// check returns why a stream cannot be served, or nil.
func (m *Manager) check(peer transport.Peer, hello *lockstepv1.Hello, purpose transport.Purpose) *lockstepv1.Problem {
	if hello.GetVersion() != Version {
		return problem(lockstepv1.Code_CODE_VERSION,
			"this node speaks version %d of the protocol, not %d: %s", Version, hello.GetVersion(), versionAdvice(hello))
	}
	var rejected *lockstepv1.Problem
	switch kind := hello.GetKind(); kind {
	case lockstepv1.Hello_KIND_CLIENT:
		if peer.Node != "" {
			return problem(lockstepv1.Code_CODE_NOT_PERMITTED, "this is the certificate of node %s: use a client certificate", peer.Node)
		}
		if hello.GetIntroduction() != nil { // the response names the disks of all members
			return problem(lockstepv1.Code_CODE_NOT_PERMITTED, "only nodes introduce themselves")
		}
		rejected = m.checkClient(hello)
	case lockstepv1.Hello_KIND_RELAY, lockstepv1.Hello_KIND_PEER:
		rejected = m.checkNode(peer, hello)
	case lockstepv1.Hello_KIND_UNSPECIFIED:
		rejected = problem(lockstepv1.Code_CODE_INVALID, "the Hello has no kind")
	default:
		rejected = problem(lockstepv1.Code_CODE_INVALID, "the Hello's kind %d is unknown", kind)
	}
	if why := m.revoked(peer); rejected == nil && why != "" {
		return problem(lockstepv1.Code_CODE_NOT_PERMITTED, "%s", why)
	}
	if rejected != nil || hello.GetIntroduction() != nil {
		return rejected
	}
	if m.handler(hello.GetKind(), purpose) == nil {
		return problem(lockstepv1.Code_CODE_INVALID, "streams of purpose %d are not served for %s", purpose, hello.GetKind())
	}
	return nil
}

func (m *Manager) checkClient(hello *lockstepv1.Hello) *lockstepv1.Problem {
	if cluster := hello.GetCluster(); cluster != "" && cluster != m.cfg.Cluster {
		return m.wrongCluster(cluster, "the endpoints")
	}
	if epoch, mine := hello.GetEpoch(), m.epoch(hello); epoch != 0 && epoch != mine {
		return problem(lockstepv1.Code_CODE_WRONG_EPOCH, "this cluster is in epoch %d, not %d: "+
			"it was restored from a backup, which ended all earlier sessions; open a new session", mine, epoch)
	}
	mine := m.identity.ClusterID()
	if id := hello.GetClusterId(); id != "" && mine != "" && id != mine {
		return problem(lockstepv1.Code_CODE_WRONG_CLUSTER,
			"this is another cluster that is called %q, too: its ID is %s, not %s; check the endpoints", m.cfg.Cluster, mine, id)
	}
	return nil
}

func (m *Manager) checkNode(peer transport.Peer, hello *lockstepv1.Hello) *lockstepv1.Problem {
	switch {
	case peer.Node == "":
		return problem(lockstepv1.Code_CODE_NOT_PERMITTED,
			"the certificate of %q names no node: only nodes may send %s", peer.Principal, hello.GetKind())
	case peer.Node != hello.GetFromNode():
		return problem(lockstepv1.Code_CODE_NOT_PERMITTED,
			"the certificate names node %s, the Hello node %q", peer.Node, hello.GetFromNode())
	case hello.GetCluster() != m.cfg.Cluster:
		return m.wrongCluster(hello.GetCluster(), "the names of the clusters, and the addresses of the members")
	case hello.GetToNode() != m.cfg.Node:
		return problem(lockstepv1.Code_CODE_INVALID,
			"this is node %s, not %q: check the addresses of the members", m.cfg.Node, hello.GetToNode())
	}
	// Epochs may differ: a node with an empty disk learns the cluster's epoch with its data. Nodes compare
	// the IDs of their clusters instead, when they introduce themselves.
	return nil
}

// epoch returns the epoch of this node's data. A node without data agrees with nodes and clients that know a later
// epoch, because it will get data of that epoch. If its disk belongs to a cluster, it agrees only with those of
// the same cluster: an old disk that missed a restore is of an earlier epoch, also before its data is read.
func (m *Manager) epoch(asks *lockstepv1.Hello) uint64 {
	if m.deps.Epoch == nil {
		return m.cfg.Epoch
	}
	if epoch := m.deps.Epoch(); epoch != 0 {
		return epoch
	}
	mine, epoch := m.identity.ClusterID(), m.cfg.Epoch
	if mine == "" || asks.GetClusterId() == mine {
		epoch = max(epoch, asks.GetEpoch())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for cluster, heard := range m.heard {
		if mine == "" || cluster == mine {
			epoch = max(epoch, heard)
		}
	}
	return epoch
}

// hear notes the epoch of another node and its cluster. Clients of a node without data learn it, too. Those that
// have learned an earlier one have to connect again, because a session that they open belongs to the epoch that
// they know.
func (m *Manager) hear(cluster string, epoch uint64) {
	before := m.epoch(nil)
	m.mu.Lock()
	m.heard[cluster] = max(m.heard[cluster], epoch)
	m.mu.Unlock()
	if m.epoch(nil) != before {
		m.DropClients("the cluster is in another epoch: connect again")
	}
}

// DropClients closes the connections of all clients, which then look for another node.
func (m *Manager) DropClients(why string) {
	for _, conn := range m.accepted() {
		if conn.Peer().Node == "" {
			conn.Close(why)
		}
	}
}

func (m *Manager) wrongCluster(theirs, suspect string) *lockstepv1.Problem {
	return problem(lockstepv1.Code_CODE_WRONG_CLUSTER, "this is cluster %q, not %q: check %s", m.cfg.Cluster, theirs, suspect)
}

// respond answers a Hello. rejected is the reason for not serving the stream, or nil.
func (m *Manager) respond(in *Inbound, rejected *lockstepv1.Problem, introduction *lockstepv1.Introduction) error {
	response := m.deps.Welcome()
	if response == nil || rejected.GetCode() == lockstepv1.Code_CODE_NOT_PERMITTED { // whoever has a stolen key needs no addresses
		response = new(lockstepv1.Welcome)
	}
	response.ClusterId = m.identity.ClusterID()
	response.Introduction = introduction
	response.Version = Version
	response.Cluster = m.cfg.Cluster
	response.Epoch = m.epoch(in.Hello)
	response.Node = m.cfg.Node
	response.Problem = rejected
	return send(in.Stream, response)
}

// respondAndClose answers a Hello, waits until the opener has read the response, and ends the stream. why is the reason why the stream is
// rejected, or nil.
func (m *Manager) respondAndClose(in *Inbound, why *lockstepv1.Problem, introduction *lockstepv1.Introduction) {
	defer in.Stream.Reset()
	if m.respond(in, why, introduction) != nil || in.Stream.CloseWrite() != nil {
		return
	}
	// A reset now would overtake the response. The opener closes the stream after it has read the
	// response.
	io.Copy(io.Discard, io.LimitReader(in.Stream, rejectedDrain))
}

func problem(code lockstepv1.Code, format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: code, Detail: fmt.Sprintf(format, args...)}
}
