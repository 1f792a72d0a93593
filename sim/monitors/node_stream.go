package monitors

import (
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

type peerStreamMonitor struct {
	checker   *Checker
	node      *raftNode
	streamEnd StreamEnd
	// hello is nil until the opener sends its first message.
	hello      *lockstepv1.Hello
	sawWelcome bool
	// pendingCalls holds Raft requests, oldest first.
	pendingCalls       []pendingRaftCall
	inSnapshotTransfer bool
}

func (chk *Checker) peerStreamMonitors(end StreamEnd) []streamMonitor {
	n := chk.raft.nodes[end.LocalHost]
	if n == nil || end.PeerIdentity.Node == "" {
		return nil
	}
	return []streamMonitor{&peerStreamMonitor{checker: chk, node: n, streamEnd: end}}
}

func (s *peerStreamMonitor) observeSent(payload []byte) {
	s.observeMessage(payload, s.streamEnd.IsOpener)
}

func (s *peerStreamMonitor) observeReceived(payload []byte) {
	s.observeMessage(payload, !s.streamEnd.IsOpener)
}

func (s *peerStreamMonitor) observeMessage(payload []byte, fromOpener bool) {
	switch {
	case fromOpener && s.hello == nil:
		s.hello = new(lockstepv1.Hello)
		_ = proto.Unmarshal(payload, s.hello) // the node rejects a malformed Hello
		s.observeHandshake(s.hello.GetHandshake(), s.streamEnd.IsOpener)
	case !fromOpener && !s.sawWelcome:
		s.sawWelcome = true
		s.observeWelcome(payload)
	case s.hello.GetKind() != lockstepv1.Hello_KIND_PEER:
	case len(payload) > 0 && payload[0] == 0: // padding, or a voter that is still writing
	case s.streamEnd.Purpose == transport.PurposeHeartbeat:
		if s.streamEnd.IsOpener && !fromOpener {
			s.observePeerResponse(payload)
		}
	case !fromOpener:
		s.observeRaftResponse(parseRaftMessage(payload))
	case !s.inSnapshotTransfer:
		s.observeRaftRequest(parseRaftMessage(payload))
	}
}

func (s *peerStreamMonitor) observeHandshake(handshake *lockstepv1.PeerHandshake, isSent bool) {
	switch {
	case handshake.GetDiskId() == "":
	case isSent:
		s.checker.checkSentHandshake(s.node, s.streamEnd.PeerIdentity.Node, handshake)
		s.checker.checkDialAddress(s.node, s.streamEnd)
		s.checker.checkSentDiskRecord(s.node, s.streamEnd.PeerIdentity.Node, handshake.GetReceiverDiskState())
	default:
		s.node.recordReceivedHandshake(s.streamEnd, handshake)
	}
}

func (s *peerStreamMonitor) observeWelcome(payload []byte) {
	var welcome lockstepv1.Welcome
	if proto.Unmarshal(payload, &welcome) != nil {
		return
	}
	s.observeHandshake(welcome.GetHandshake(), !s.streamEnd.IsOpener)
	isProbe := s.hello.GetHandshake() != nil && s.hello.GetHandshake().GetDiskId() == ""
	switch peer := s.streamEnd.PeerIdentity.Node; {
	case s.hello.GetHandshake().GetDiskId() == "":
	case welcome.GetProblem() == nil:
		delete(s.node.dialRejectionTimes, peer)
	case s.streamEnd.IsOpener:
		s.checker.checkDialBackoff(s.node, peer)
	}
	if !s.streamEnd.IsOpener && welcome.GetProblem() == nil && !isProbe {
		s.checker.checkPeerAdmission(s.node, s.streamEnd)
	}
}

func (s *peerStreamMonitor) observeRaftRequest(request raftMessage) {
	s.inSnapshotTransfer = request.kind == raftMsgInstallSnapshot
	if !s.streamEnd.IsOpener {
		s.pendingCalls = append(s.pendingCalls, s.node.recordReceivedRequest(request))
		if request.commitIndex > 0 {
			s.checker.servingMonitor.RecordCommitReceived(s.node.name)
		}
		return
	}
	s.pendingCalls = append(s.pendingCalls, pendingRaftCall{raftMessage: request})
	s.checker.checkPeerAdmission(s.node, s.streamEnd)
	s.checker.checkSentRaftRequest(s.node, s.streamEnd.PeerIdentity.Node, request)
}

func (s *peerStreamMonitor) observeRaftResponse(reply raftMessage) {
	if len(s.pendingCalls) == 0 {
		return
	}
	call := s.pendingCalls[0]
	s.pendingCalls = s.pendingCalls[1:]
	switch peer := s.streamEnd.PeerIdentity.Node; {
	case reply.kind != call.kind+1: // the request failed
	case !s.streamEnd.IsOpener:
		s.checker.checkSentRaftResponse(s.node, peer, call, reply)
	case reply.success:
		s.node.recordSuccessResponse(peer, call.raftMessage)
		s.checker.checkSnapshotWasUseful(s.node, peer, call.raftMessage)
	}
}

func (s *peerStreamMonitor) observePeerResponse(payload []byte) {
	var reply lockstepv1.PeerReply
	if proto.Unmarshal(payload, &reply) != nil {
		return
	}
	n, peer := s.node, s.streamEnd.PeerIdentity.Node
	s.checker.raft.peerResponseSeq++
	n.lastResponseSeqByPeer[peer] = s.checker.raft.peerResponseSeq
	if capabilities := reply.GetCapabilities(); capabilities != nil {
		n.maxVersionByPeer[peer] = max(n.maxVersionByPeer[peer], capabilities.GetMaxClusterVersion())
	}
	if view := reply.GetLeaderProbe(); view.GetLostLeaderContact() {
		n.recordLeaderLossReport(voteKey{view.GetTerm(), peer})
	}
}
