package monitors

import (
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// nodeStream checks the Raft and identity rules at one end of a peer stream.
type nodeStream struct {
	checker *Checker
	node    *raftNode
	end     StreamEnd
	// hello is nil until the opener sends its first message. welcomed is set on the first reply.
	hello    *lockstepv1.Hello
	welcomed bool
	// calls holds pending Raft requests, oldest first. installing is set while snapshot data is being sent.
	calls      []raftCall
	installing bool
}

// nodeMonitors returns the monitors for a peer stream on one of the cluster's nodes.
func (i *Checker) nodeMonitors(end StreamEnd) []streamMonitor {
	n := i.raft.nodes[end.Host]
	if n == nil || end.PeerIdentity.Node == "" {
		return nil
	}
	return []streamMonitor{&nodeStream{checker: i, node: n, end: end}}
}

func (s *nodeStream) sent(payload []byte)     { s.message(payload, s.end.Opener) }
func (s *nodeStream) received(payload []byte) { s.message(payload, !s.end.Opener) }

func (s *nodeStream) message(payload []byte, fromOpener bool) {
	switch {
	case fromOpener && s.hello == nil:
		s.hello = new(lockstepv1.Hello)
		_ = proto.Unmarshal(payload, s.hello) // the node rejects a malformed Hello
		s.introduction(s.hello.GetHandshake(), s.end.Opener)
	case !fromOpener && !s.welcomed:
		s.welcomed = true
		s.welcome(payload)
	case s.hello.GetKind() != lockstepv1.Hello_KIND_PEER:
	case len(payload) > 0 && payload[0] == 0: // padding, or a voter that is still writing
	case s.end.Purpose == transport.PurposeHeartbeat:
		if s.end.Opener && !fromOpener {
			s.peerReply(payload)
		}
	case !fromOpener:
		s.raftReply(parseRaftMessage(payload))
	case !s.installing:
		s.raftRequest(parseRaftMessage(payload))
	}
}

func (s *nodeStream) introduction(intro *lockstepv1.PeerHandshake, own bool) {
	switch {
	case intro.GetDiskId() == "":
	case own:
		s.checker.checkIntroduction(s.node, s.end.PeerIdentity.Node, intro)
		s.checker.checkDial(s.node, s.end)
		s.checker.checkSentDiskRecord(s.node, s.end.PeerIdentity.Node, intro.GetReceiverDiskState())
	default:
		s.node.readsIntroduction(s.end, intro)
	}
}

func (s *nodeStream) welcome(payload []byte) {
	var welcome lockstepv1.Welcome
	if proto.Unmarshal(payload, &welcome) != nil {
		return
	}
	s.introduction(welcome.GetHandshake(), !s.end.Opener)
	onlyAsks := s.hello.GetHandshake() != nil && s.hello.GetHandshake().GetDiskId() == ""
	switch peer := s.end.PeerIdentity.Node; {
	case s.hello.GetHandshake().GetDiskId() == "":
	case welcome.GetProblem() == nil:
		delete(s.node.rejections, peer)
	case s.end.Opener:
		s.checker.rejected(s.node, peer)
	}
	if !s.end.Opener && welcome.GetProblem() == nil && !onlyAsks {
		s.checker.usesConnection(s.node, s.end)
	}
}

func (s *nodeStream) raftRequest(request raftMessage) {
	s.installing = request.kind == raftInstall
	if !s.end.Opener {
		s.calls = append(s.calls, s.node.readsRequest(request))
		if request.commit > 0 {
			s.checker.serving.ReceivedCommit(s.node.name)
		}
		return
	}
	s.calls = append(s.calls, raftCall{raftMessage: request})
	s.checker.usesConnection(s.node, s.end)
	s.checker.sendsRequest(s.node, request)
}

func (s *nodeStream) raftReply(reply raftMessage) {
	if len(s.calls) == 0 {
		return
	}
	call := s.calls[0]
	s.calls = s.calls[1:]
	switch peer := s.end.PeerIdentity.Node; {
	case reply.kind != call.kind+1: // the request failed
	case !s.end.Opener:
		s.checker.sendsReply(s.node, peer, call, reply)
	case reply.success:
		s.node.readsSuccess(peer, call.raftMessage)
	}
}

func (s *nodeStream) peerReply(payload []byte) {
	var reply lockstepv1.PeerReply
	if proto.Unmarshal(payload, &reply) != nil {
		return
	}
	n, peer := s.node, s.end.PeerIdentity.Node
	s.checker.raft.replies++
	n.responded[peer] = s.checker.raft.replies
	if abilities := reply.GetCapabilities(); abilities != nil {
		n.versions[peer] = max(n.versions[peer], abilities.GetMaxClusterVersion())
	}
	if view := reply.GetLeaderProbe(); view.GetLostLeaderContact() {
		n.leaderIsMissed(ballot{view.GetTerm(), peer})
	}
}
