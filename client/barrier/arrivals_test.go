package barrier

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
)

func TestGapOnlyFailsHoldersWithoutARound(t *testing.T) {
	a := &arrivalTracker{
		barrier: NewDouble("/b", 2), nextRoundCh: make(chan struct{}),
		holders: participantSet{}, waiting: participantSet{}, roundsByToken: map[client.Token]*barrierRound{},
	}
	gapErr := &client.CompactedError{}
	a.applyEvent(client.Event{Kind: client.EventGranted, Token: 1}, nil)
	a.applyEvent(client.Event{Kind: client.EventGranted, Token: 2}, nil)
	listed := []client.LockInfo{{Holders: []client.GrantInfo{{Token: 2}, {Token: 3}}}}
	a.applyEvent(client.Event{Kind: client.EventListing, Locks: listed}, gapErr)
	a.applyEvent(client.Event{Kind: client.EventGranted, Token: 4}, nil)

	assert.NotContains(t, a.roundsByToken, client.Token(1))
	assert.Equal(t, participantSet{1: true, 2: true}, a.roundsByToken[2].participants)
	assert.Same(t, gapErr, a.roundsByToken[3].gapErr)
	assert.Equal(t, participantSet{2: true, 3: true, 4: true}, a.roundsByToken[4].participants)
}
