package detector

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// Config sets the timing of a Detector.
type Config struct {
	// CheckInterval is how often a follower checks for traffic from the leader. If there was none, the
	// follower probes the leader. It must be positive.
	CheckInterval time.Duration
	// MissThreshold is the number of consecutive failed checks after which the leader is considered dead. It
	// must be positive. The detector raises the threshold if the leader has been slow recently.
	MissThreshold int
}

const slowestResponseHalfLifeTicks = 100

// appendDelayMaxMissFactor is the multiple of Config.MissThreshold after which LeaderView stops
// delaying appends. Without it, followers that are too few to start an election would slow down
// each other's replication indefinitely.
const appendDelayMaxMissFactor = 5

// Validate checks that all fields are in range.
func (c Config) Validate() error {
	if c.CheckInterval <= 0 || c.MissThreshold < 1 {
		return fmt.Errorf("detector: CheckInterval %v and MissThreshold %d must be positive", c.CheckInterval, c.MissThreshold)
	}
	return nil
}

// Raft is the part of Raft that a Detector needs.
type Raft interface {
	Term() uint64
	IsLeader() bool
	Leader() (node, address string)
	LastTerm() uint64
	LastIndex() uint64
	// LastContact returns when Raft last processed a message from the leader.
	LastContact() time.Time
	// LeaderActivityCh is signaled on every leader heartbeat and whenever the leader may have changed.
	LeaderActivityCh() <-chan struct{}
	// SetLeaderSuspected marks the leader as dead or alive. While it is marked dead, this node votes as if there
	// were no leader.
	SetLeaderSuspected(dead bool)
	// DelayAppends holds back entries from the leader of term for up to the given time.
	DelayAppends(term uint64, delay time.Duration)
	// Campaign starts an election with this node as candidate.
	Campaign() error
}

// Deps holds the dependencies of a Detector. All fields are required.
type Deps struct {
	// VoterIDs returns the IDs of the voters, including this node if it is one.
	VoterIDs func() []string
	// RequestLeaderView queries node for its view of the leader. It calls reply at most once,
	// passing nil if the node did not respond.
	RequestLeaderView func(node string, reply func(*lockstepv1.LeaderProbeReply))
	Clock             clockwork.Clock
	Logger            *slog.Logger
}

// Detector monitors the leader from a follower. It is safe for concurrent use.
type Detector struct {
	node string
	cfg  Config
	raft Raft
	deps Deps

	mu sync.Mutex
	// term and leader identify the leader being monitored. leader is empty if there is none.
	term   uint64
	leader string
	// hasLeaderContact is set if the leader has responded since the last tick. missedCheckCount counts
	// consecutive ticks without a response.
	hasLeaderContact bool
	missedCheckCount int
	lastContact      time.Time
	// ticksSinceHeartbeat counts ticks since the last heartbeat or probe response. Those messages are padded, so
	// they show that the link can carry full-size packets. Appends are not padded, so they stop counting
	// as contact with the leader once this count exceeds twice Config.MissThreshold.
	ticksSinceHeartbeat int
	// slowestResponseTicks is the longest recent response time from a live leader, in ticks. It
	// lets the detector adapt to overloaded machines (Chen, Toueg, Aguilera: "On the Quality of
	// Service of Failure Detectors").
	slowestResponseTicks, tickCount int
	// peerSuspicions holds the views of other nodes that also suspect the leader. It is cleared on every tick.
	peerSuspicions   map[string]*lockstepv1.LeaderProbeReply
	lastCampaignTerm uint64
}

// New returns a Detector for the given node. Call Run to start it.
func New(node string, cfg Config, raft Raft, deps Deps) *Detector {
	return &Detector{node: node, cfg: cfg, raft: raft, deps: deps}
}

// LeaderView returns this node's view of the leader, which is sent in response to probes.
//
// Followers choose their candidate by the log positions in these views, but a suspected leader may
// still deliver small entries. LeaderView then delays appends to give the caller time to campaign.
// Otherwise this node's log could overtake the candidate's, and the election would fail.
func (d *Detector) LeaderView() *lockstepv1.LeaderProbeReply {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.suspectsLeaderLocked() && d.missedCheckCount <= appendDelayMaxMissFactor*d.cfg.MissThreshold {
		d.raft.DelayAppends(d.term, 2*d.cfg.CheckInterval)
	}
	return d.leaderViewLocked()
}

func (d *Detector) leaderViewLocked() *lockstepv1.LeaderProbeReply {
	term := d.raft.Term()
	return &lockstepv1.LeaderProbeReply{
		Term: term, IsLeader: d.raft.IsLeader(), LostLeaderContact: term == d.term && d.suspectsLeaderLocked(),
		LastTerm: d.raft.LastTerm(), LastIndex: d.raft.LastIndex(),
	}
}

func (d *Detector) suspectsLeaderLocked() bool {
	return d.leader != "" && d.missedCheckCount >= max(d.cfg.MissThreshold, 2*d.slowestResponseTicks)
}

// checkLeaderContact checks for contact with the leader since the last tick. If Raft has received nothing, which may
// just mean that a disk is slow, it probes the leader directly. If that fails too, it polls the
// other voters. missWeight is the number of misses to add if there was no contact.
func (d *Detector) checkLeaderContact(missWeight int) {
	voters := d.deps.VoterIDs()
	d.mu.Lock()
	leader, _ := d.raft.Leader()
	if leader == d.node || !slices.Contains(voters, d.node) {
		leader = ""
	}
	contact := d.raft.LastContact()
	d.ticksSinceHeartbeat += missWeight
	hasNewContact := contact != d.lastContact && d.ticksSinceHeartbeat <= 2*d.cfg.MissThreshold
	d.lastContact, d.hasLeaderContact = contact, d.hasLeaderContact || hasNewContact
	switch term := d.raft.Term(); {
	case term != d.term || leader != d.leader:
		d.term = term
		d.leader = leader
		d.missedCheckCount, d.ticksSinceHeartbeat = 0, 0
	case d.hasLeaderContact:
		// Cap the value so that a network outage is not mistaken for a slow leader.
		d.slowestResponseTicks, d.missedCheckCount = min(max(d.slowestResponseTicks, d.missedCheckCount), d.cfg.MissThreshold), 0
	default:
		d.missedCheckCount += missWeight
	}
	d.tickCount++
	if d.tickCount%slowestResponseHalfLifeTicks == 0 {
		d.slowestResponseTicks /= 2
	}
	d.maybeCampaignLocked(len(voters)/2 + 1)
	d.hasLeaderContact, d.peerSuspicions = false, make(map[string]*lockstepv1.LeaderProbeReply)
	term, isSuspected := d.term, d.suspectsLeaderLocked()
	d.mu.Unlock()
	d.raft.SetLeaderSuspected(isSuspected)
	if leader == "" || hasNewContact {
		return
	}
	d.deps.RequestLeaderView(leader, func(v *lockstepv1.LeaderProbeReply) {
		if v.GetIsLeader() && v.GetTerm() == term {
			d.recordLeaderResponse(term)
		}
	})
	if !isSuspected {
		return
	}
	for _, node := range voters {
		if node != d.node && node != leader {
			d.deps.RequestLeaderView(node, func(v *lockstepv1.LeaderProbeReply) {
				if v.GetLostLeaderContact() && v.GetTerm() == term {
					d.recordPeerSuspicion(node, v, len(voters))
				}
			})
		}
	}
}

func (d *Detector) recordLeaderResponse(term uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.term == term {
		d.hasLeaderContact, d.ticksSinceHeartbeat = true, 0
	}
}

// recordPeerSuspicion records that another voter also suspects the leader. If all followers agree, the election
// starts immediately. With only a majority it waits for the next tick, because two nodes acting on
// partial responses could both campaign and split the vote.
func (d *Detector) recordPeerSuspicion(node string, view *lockstepv1.LeaderProbeReply, voters int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if view.GetTerm() == d.term && d.suspectsLeaderLocked() {
		d.peerSuspicions[node] = view
		d.maybeCampaignLocked(voters - 1)
	}
}

// maybeCampaignLocked starts an election if the given number of voters, including this node, suspect the
// leader and this node has the most up-to-date log among them. The lowest node ID wins a tie.
func (d *Detector) maybeCampaignLocked(minVoters int) {
	if len(d.peerSuspicions) == 0 || 1+len(d.peerSuspicions) < minVoters || d.hasLeaderContact || d.lastCampaignTerm == d.term {
		return
	}
	own := d.leaderViewLocked()
	if !own.GetLostLeaderContact() {
		return
	}
	for other, v := range d.peerSuspicions {
		if cmp.Or(cmp.Compare(own.GetLastTerm(), v.GetLastTerm()), cmp.Compare(own.GetLastIndex(), v.GetLastIndex()),
			cmp.Compare(other, d.node)) < 0 {
			return
		}
	}
	d.lastCampaignTerm = d.term
	testprobe.Reached(testprobe.DetectorStartedEarlyElection)
	d.deps.Logger.Warn("leader is unresponsive; starting an election", "leader", d.leader, "term", d.term)
	go func() {
		if err := d.raft.Campaign(); err != nil {
			d.deps.Logger.Info("failed to start an election; waiting for the Raft election timeout", "reason", err)
		}
	}()
}
