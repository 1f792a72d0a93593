package engine

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/api/lockpath"
)

func TestWeight(t *testing.T) {
	deep := "/a" + strings.Repeat("/d", lockpath.MaxSegments-1)
	and := func(paths ...string) (and []LockRequest) {
		for _, path := range paths {
			and = append(and, LockRequest{Path: path, Mode: Exclusive})
		}
		return and
	}
	for name, c := range map[string]struct {
		command Command
		want    int
	}{
		"one lock":                   {&Acquire{Path: "/a/b/c"}, 1},
		"a long one":                 {&Acquire{Path: "/" + strings.Repeat("l", lockpath.MaxBytes-1)}, 5},
		"a deep one":                 {&Acquire{Path: deep}, 7},
		"its neighbours":             {&Acquire{Path: deep, AdditionalLocks: and(deep[:len(deep)-1]+"e", deep[:len(deep)-1]+"f")}, 7},
		"others that are deep":       {&Acquire{Path: deep, AdditionalLocks: and("/b"+deep[2:], "/c"+deep[2:])}, 23},
		"names that begin alike":     {&Acquire{Path: deep, AdditionalLocks: and("/aa" + deep[2:])}, 15},
		"the most expensive request": {&Acquire{Path: deepest(8)[0].Path, AdditionalLocks: deepest(8)[1:]}, 64},
		"a short value":              {&SetValue{Path: "/a", Data: "v"}, 1},
		"the longest value":          {&SetValue{Path: "/a", Data: strings.Repeat("v", MaxValueBytes)}, 5},
		"a lease":                    {&AcquireLease{Path: deep, Data: strings.Repeat("v", MaxValueBytes)}, 11},
		"a key":                      {keysOf(0, putsBelow("/k", 1)...), 1},
		"many keys":                  {keysOf(0, putsBelow("/k", MaxLocksAtOnce)...), 64},
		"the largest key":            {keysOf(0, KeyChange{Path: strings.Repeat("/k", 256), Data: strings.Repeat("v", MaxValueBytes)}), 9},
		"a release":                  {&Release{Path: "/a"}, 1},
		"rules":                      {&SetRules{Path: "/a"}, rulesWeight},
		"a decision of the service":  {&ExpireSession{}, 1},
	} {
		assert.Equal(t, c.want, Weight(c.command), name)
	}
}
