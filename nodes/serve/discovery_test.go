package serve

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/nodes/group/raftwire"
)

func TestMemberListIsOutdatedWithoutMajorityOfVoters(t *testing.T) {
	for name, c := range map[string]struct {
		known, voters, joining, replicas string
		isOutdated                       bool
	}{
		"no members yet":             {},
		"no members in the Welcome":  {voters: "a", isOutdated: true},
		"unchanged":                  {known: "a", voters: "a"},
		"second node is joining":     {known: "a", voters: "a", joining: "b", isOutdated: true},
		"third node":                 {known: "a b", voters: "a b c"},
		"second of three removed":    {known: "a b", voters: "a c", isOutdated: true},
		"one of three replaced":      {known: "a b c", voters: "b c d"},
		"second replacement begins":  {known: "a b c", voters: "b c d", joining: "e", isOutdated: true},
		"three nodes grow to five":   {known: "a b c", voters: "a b c d e"},
		"two nodes grow to five":     {known: "a b", voters: "a b c d e", isOutdated: true},
		"new read replicas":          {known: "a", voters: "a", replicas: "b c"},
		"known nodes are not voters": {known: "a b c", voters: "a d", joining: "b", replicas: "c", isOutdated: true},
	} {
		t.Run(name, func(t *testing.T) {
			var members []raftwire.Server
			for address := range strings.FieldsSeq(c.voters + " " + c.joining + " " + c.replicas) {
				members = append(members, raftwire.Server{
					Address: address, IsVoter: strings.Contains(c.voters, address), IsJoining: strings.Contains(c.joining, address),
				})
			}
			assert.Equal(t, c.isOutdated, isMemberListOutdated(strings.Fields(c.known), members))
		})
	}
}
