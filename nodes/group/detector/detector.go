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
	// Interval is how often a follower checks for traffic from the leader. If there was none, the
	// follower probes the leader. It must be positive.
	Interval time.Duration
	// Misses is the number of consecutive failed checks after which the leader is considered dead. It
	// must be positive. The detector raises the threshold if the leader has been slow recently.
	Misses int
}

// forgetAfter is the number of ticks after which Detector.slowest is halved.
const forgetAfter = 100

// delayLimit is the multiple of Config.Misses after which View stops delaying appends. Without it,
// followers that are too few to start an election would slow down each other's replication indefinitely.
const delayLimit = 5

// Validate checks that all fields are in range.
func (c Config) Validate() error {
	if c.Interval <= 0 || c.Misses < 1 {
		return fmt.Errorf("detector: Interval %v and Misses %d must be positive", c.Interval, c.Misses)
	}
	return nil
}

// Raft is the part of Raft that a Detector needs.
type Raft interface {
	Term() uint64
	Leading() bool
	Leader() (node, address string)
	LastTerm() uint64
	LastIndex() uint64
	// LastContact returns when Raft last processed a message from the leader.
	LastContact() time.Time
	// Pulse is signaled on every leader heartbeat and whenever the leader may have changed.
	Pulse() <-chan struct{}
	// Suspect marks the leader as dead or alive. While it is marked dead, this node votes as if there
	// were no leader.
	Suspect(dead bool)
	// DelayAppends holds back entries from the leader of term for up to the given time.
	DelayAppends(term uint64, delay time.Duration)
	// Campaign starts an election with this node as candidate.
	Campaign() error
}

// Deps holds the dependencies of a Detector. All fields are required.
type Deps struct {
	// Voters returns the IDs of the voters, including this node if it is one.
	Voters func() []string
	// Ask queries node for its view of the leader. It calls reply at most once, passing nil if the node
	// did not respond.
	Ask    func(node string, reply func(*lockstepv1.LeaderProbeReply))
	Clock  clockwork.Clock
	Logger *slog.Logger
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
	// heard is set if the leader has responded since the last tick. misses counts consecutive ticks
	// without a response.
	heard   bool
	misses  int
	contact time.Time
	// unproven counts ticks since the last heartbeat or probe response. Those messages are padded, so
	// they show that the link can carry full-size packets. Appends are not padded, so they stop counting
	// as contact with the leader once unproven exceeds twice Config.Misses.
	unproven int
	// slowest is the longest recent response time from a live leader, in ticks. It lets the detector adapt to
	// overloaded machines (Chen, Toueg, Aguilera: "On the Quality of Service of Failure Detectors").
	slowest, ticks int
	// agreeing holds the views of other nodes that also suspect the leader. It is cleared on every tick.
	agreeing map[string]*lockstepv1.LeaderProbeReply
	// campaigned is the last term in which this node started an election.
	campaigned uint64
}

// New returns a Detector for the given node. Call Run to start it.
func New(node string, cfg Config, raft Raft, deps Deps) *Detector {
	return &Detector{node: node, cfg: cfg, raft: raft, deps: deps}
}

// View returns this node's view of the leader, which is sent in response to probes.
//
// Followers choose their candidate by the log positions in these views, but a suspected leader may
// still deliver small entries. View then delays appends to give the caller time to campaign.
// Otherwise this node's log could overtake the candidate's, and the election would fail.
func (d *Detector) View() *lockstepv1.LeaderProbeReply {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.missesLocked() && d.misses <= delayLimit*d.cfg.Misses {
		d.raft.DelayAppends(d.term, 2*d.cfg.Interval)
	}
	return d.viewLocked()
}

func (d *Detector) viewLocked() *lockstepv1.LeaderProbeReply {
	term := d.raft.Term()
	return &lockstepv1.LeaderProbeReply{
		Term: term, IsLeader: d.raft.Leading(), LostLeaderContact: term == d.term && d.missesLocked(),
		LastTerm: d.raft.LastTerm(), LastIndex: d.raft.LastIndex(),
	}
}

func (d *Detector) missesLocked() bool {
	return d.leader != "" && d.misses >= max(d.cfg.Misses, 2*d.slowest)
}

// tick checks for contact with the leader since the last tick. If Raft has received nothing, which may
// just mean that a disk is slow, tick probes the leader directly. If that fails too, it polls the
// other voters. worth is the number of misses to add if there was no contact.
func (d *Detector) tick(worth int) {
	voters := d.deps.Voters()
	d.mu.Lock()
	leader, _ := d.raft.Leader()
	if leader == d.node || !slices.Contains(voters, d.node) {
		leader = ""
	}
	contact := d.raft.LastContact()
	d.unproven += worth
	fresh := contact != d.contact && d.unproven <= 2*d.cfg.Misses
	d.contact, d.heard = contact, d.heard || fresh
	switch term := d.raft.Term(); {
	case term != d.term || leader != d.leader:
		d.term = term
		d.leader = leader
		d.misses, d.unproven = 0, 0
	case d.heard:
		// Cap the value so that a network outage is not mistaken for a slow leader.
		d.slowest, d.misses = min(max(d.slowest, d.misses), d.cfg.Misses), 0
	default:
		d.misses += worth
	}
	d.ticks++
	if d.ticks%forgetAfter == 0 {
		d.slowest /= 2
	}
	d.campaignLocked(len(voters)/2 + 1)
	d.heard, d.agreeing = false, make(map[string]*lockstepv1.LeaderProbeReply)
	term, misses := d.term, d.missesLocked()
	d.mu.Unlock()
	d.raft.Suspect(misses)
	if leader == "" || fresh {
		return
	}
	d.deps.Ask(leader, func(v *lockstepv1.LeaderProbeReply) {
		if v.GetIsLeader() && v.GetTerm() == term {
			d.recordResponse(term)
		}
	})
	if !misses {
		return
	}
	for _, node := range voters {
		if node != d.node && node != leader {
			d.deps.Ask(node, func(v *lockstepv1.LeaderProbeReply) {
				if v.GetLostLeaderContact() && v.GetTerm() == term {
					d.agree(node, v, len(voters))
				}
			})
		}
	}
}

// recordResponse records a response from the leader of the given term.
func (d *Detector) recordResponse(term uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.term == term {
		d.heard, d.unproven = true, 0
	}
}

// agree records that another voter also suspects the leader. If all followers agree, the election
// starts immediately. With only a majority it waits for the next tick, because two nodes acting on
// partial responses could both campaign and split the vote.
func (d *Detector) agree(node string, view *lockstepv1.LeaderProbeReply, voters int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if view.GetTerm() == d.term && d.missesLocked() {
		d.agreeing[node] = view
		d.campaignLocked(voters - 1)
	}
}

// campaignLocked starts an election if the given number of voters, including this node, suspect the
// leader and this node has the most up-to-date log among them. The lowest node ID wins a tie.
func (d *Detector) campaignLocked(enough int) {
	if len(d.agreeing) == 0 || 1+len(d.agreeing) < enough || d.heard || d.campaigned == d.term {
		return
	}
	own := d.viewLocked()
	if !own.GetLostLeaderContact() {
		return
	}
	for other, v := range d.agreeing {
		if cmp.Or(cmp.Compare(own.GetLastTerm(), v.GetLastTerm()), cmp.Compare(own.GetLastIndex(), v.GetLastIndex()),
			cmp.Compare(other, d.node)) < 0 {
			return
		}
	}
	d.campaigned = d.term
	testprobe.Reached(testprobe.DetectorStartedAnElection)
	d.deps.Logger.Warn("leader is unresponsive; starting an election", "leader", d.leader, "term", d.term)
	go func() {
		if err := d.raft.Campaign(); err != nil {
			d.deps.Logger.Info("failed to start an election; waiting for the Raft election timeout", "reason", err)
		}
	}()
}
