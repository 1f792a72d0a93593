package world

import (
	"context"
	"math"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/linearizability/history"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// Retry interval and response timeout for impostor attacks.
const (
	attackInterval = 50 * time.Millisecond
	attackTimeout  = 5 * time.Second
)

// impostor is an attacker that holds a non-member's node key.
type impostor struct {
	*nodeMachine
	net  transport.Network
	conn transport.Conn
}

// run attacks each node in turn until ctx is canceled.
func (i *impostor) run(ctx context.Context) {
	for round := 0; ; round++ {
		for _, target := range i.world.nodes {
			attemptCtx, cancel := context.WithTimeout(ctx, attackTimeout)
			i.attack(attemptCtx, target.name, round > 0)
			i.disconnect()
			cancel()
		}
		if i.world.WaitUntil(ctx, i.world.Now()+attackInterval) != nil {
			return
		}
	}
}

// attack claims to have the newest log, with only the impostor and target as members, and then sends
// peer-only requests. If claimRollback is set, it also tries to halt the target by claiming that its
// disk was rolled back.
func (i *impostor) attack(ctx context.Context, target string, claimRollback bool) {
	const newest = math.MaxUint64 / 2
	peer := lockstepv1.Hello_KIND_PEER
	probe := i.sendHello(ctx, target, transport.PurposeHeartbeat, &lockstepv1.Hello{Kind: peer, Handshake: new(lockstepv1.PeerHandshake)})
	disk := probe.GetHandshake().GetDiskId()
	claim := &lockstepv1.PeerHandshake{
		DiskId: "stolen", ClusterId: probe.GetClusterId(), StartCount: 1, ProcessId: 1, Term: newest, LastTerm: newest, LastIndex: newest,
		Members: []*lockstepv1.HandshakeMember{
			{Node: i.id, DiskId: "stolen", Voter: true}, // omit the address so that peers do not dial it
			{Node: target, Address: i.world.nodeAddress(target), DiskId: disk, Voter: true},
		},
	}
	if claimRollback {
		claim.ReceiverDiskState = &lockstepv1.PeerDiskState{DiskId: disk, StartCount: newest, ProcessId: 1, Term: newest, AckedIndex: newest}
	}
	i.sendHello(ctx, target, transport.PurposeHeartbeat, &lockstepv1.Hello{Kind: peer, Handshake: claim})
	for _, attempt := range []struct {
		role    history.ParticipationKind
		purpose transport.StreamPurpose
		hello   *lockstepv1.Hello
	}{
		{history.ParticipationVote, transport.PurposeRaft, &lockstepv1.Hello{Kind: peer}},
		{history.ParticipationServe, transport.PurposeOps, &lockstepv1.Hello{
			Kind: lockstepv1.Hello_KIND_RELAY, RelayedPrincipal: i.world.operator.name, RelayedConnection: 1,
		}},
	} {
		if response := i.sendHello(ctx, target, attempt.purpose, attempt.hello); response != nil {
			i.world.deps.Recorder.Record(history.Participation{Name: i.name, Activity: attempt.role, Cluster: response.GetClusterId()})
		}
	}
}

// sendHello sends a Hello and returns the response, or nil if it was rejected. A rejection closes the
// connection, so the next call redials.
func (i *impostor) sendHello(
	ctx context.Context, target string, purpose transport.StreamPurpose, hello *lockstepv1.Hello,
) *lockstepv1.Welcome {
	if i.conn == nil {
		conn, err := i.net.Dial(ctx, i.world.nodeAddress(target))
		if err != nil {
			return nil
		}
		i.conn = conn
	}
	hello.Version = peers.ProtocolVersion
	hello.Cluster = clusterName
	hello.Epoch = firstEpoch
	hello.FromNode = i.id
	hello.ToNode = target
	welcome, err := peers.SendHello(ctx, i.conn, purpose, hello)
	if err != nil || welcome.GetProblem() != nil {
		i.disconnect()
		return nil
	}
	return welcome
}

func (i *impostor) disconnect() {
	if i.conn != nil {
		i.conn.Close("attempt finished")
		i.conn = nil
	}
}
