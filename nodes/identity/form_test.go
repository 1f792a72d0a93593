package identity

import (
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// initWith asks p to create the cluster while the given nodes are reachable.
func (p *process) initWith(reachable ...*process) *lockstepv1.Problem {
	probed := make(map[string]*lockstepv1.PeerHandshake)
	for _, other := range reachable {
		probed[other.node] = other.Introduce(p.node)
	}
	return p.InitCluster(probed)
}

func TestInitDoesNotRelyOnEarlierHandshakes(t *testing.T) {
	n1, n2, n3 := start(t, "n1", nil), start(t, "n2", nil), start(t, "n3", nil)
	introducePair(n1, n3)
	assert.Contains(t, n1.initWith(n2).GetDetail(), "cannot reach n3")
	introducePair(n1, n3)
	assert.Empty(t, n1.record.InitialMembers, "a rejected request must not take effect later")
}

func TestInitDoesNotApplyToReplacedDisks(t *testing.T) {
	n1 := agreeing(t, func() {})
	n2, n3 := start(t, "n2", nil), start(t, "n3", nil)
	introducePair(n2, n3)
	introducePair(n1, n2)
	assert.Empty(t, n2.record.InitialMembers)
	assert.ErrorContains(t, n2.NotReadyReason(), "cannot be formed")
}

func TestCreationDoesNotResumeAfterContactWithExistingCluster(t *testing.T) {
	existing, _, _ := formed(t)
	n1, n2 := agreeing(t, func() {}), start(t, "n2", nil)
	n2.receiveIntro("n4", existing.Introduce("n2"))
	introducePair(n1, n2) // n2 learns of the charter, but does not store it
	n1.receiveIntro("n4", existing.Introduce("n1"))
	for _, n := range []*process{n1, n2} {
		n.Proceed()
		_, err := begin(n.node, n.disk)
		assert.ErrorIs(t, err, ErrOutdated, n.node)
		assert.ErrorContains(t, err, "already exists on n4", n.node)
	}
}
