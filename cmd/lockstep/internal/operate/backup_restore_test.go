//go:build unix

package operate

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/settings"
	"lockstep/nodes/backup"
)

func TestRestoredClusterHasTheMembersThatTheOperatorMeans(t *testing.T) {
	formed := map[string]string{"n1": "a:1", "n2": "a:2", "n3": "a:3"}
	later := map[string]string{"n1": "a:1", "n4": "a:4", "n5": "a:5"}
	alone := map[string]string{"n1": "a:1"}
	for name, c := range map[string]struct {
		flags      restoreFlags
		configured map[string]string
		saved      map[string]string
		want       map[string]string
	}{
		"equal":               {saved: formed, configured: formed, want: formed},
		"another list":        {saved: later, configured: formed},
		"no list":             {saved: later},
		"no list, one node":   {saved: alone, want: alone},
		"those of the backup": {flags: restoreFlags{members: "backup"}, saved: later, configured: formed, want: later},
		"a new list":          {flags: restoreFlags{members: "config"}, saved: later, configured: formed, want: formed},
		"a trial":             {flags: restoreFlags{rename: true}, saved: later, configured: formed, want: formed},
		"a typo":              {flags: restoreFlags{members: "both"}, saved: formed, configured: formed},
	} {
		t.Run(name, func(t *testing.T) {
			s := settings.New()
			s.Node, s.Advertise, s.Members = "n1", "a:1", c.configured
			h := backup.Header{Members: []backup.Member{{Node: "n9", Address: "a:9"}}} // a replica
			for node, address := range c.saved {
				h.Members = append(h.Members, backup.Member{Node: node, Address: address, Voter: true})
			}
			members, err := c.flags.membersOf(s, h)
			assert.Equal(t, c.want, members)
			if c.want == nil {
				require.ErrorContains(t, err, "--members")
			}
		})
	}
}
