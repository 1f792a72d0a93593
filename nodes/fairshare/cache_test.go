package fairshare_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/nodes/fairshare"
)

// Each step is a principal and an item name, or "-" to call RemovePrincipal. The limits are three items per
// principal and five in total.
func TestCache(t *testing.T) {
	const item = 256 // the size of an empty item
	for name, c := range map[string]struct{ steps, kept string }{
		"each has its own names":         {"a1 b1 b2", "a1 b1 b2"},
		"the oldest is evicted":          {"b1 a1 a2 a3 a4", "a2 a3 a4 b1"},
		"duplicates use no capacity":     {"a1 a2 a2 a2 a3", "a1 a2 a3"},
		"evicts from the largest user":   {"a1 b1 b2 b3 c1 c2", "a1 b2 b3 c1 c2"},
		"ties are broken by name":        {"c1 c2 b1 b2 a1 a2", "a2 b1 b2 c1 c2"},
		"forgetting frees capacity":      {"c- a1 a2 a3 b1 b2 a- c1 c2 c3", "b1 b2 c1 c2 c3"},
		"a large item displaces several": {"a1 a2 a3 aL", "a3 aL"},
		"a huge item spares other users": {"b1 aH a1", "a1 b1"},
	} {
		cache := fairshare.NewPerPrincipalCache[string](3*item, 5*item)
		for step := range strings.FieldsSeq(c.steps) {
			if step[1] == '-' {
				cache.RemovePrincipal(step[:1])
			} else {
				cache.Put(step[:1], step[1:], step, map[byte]int{'L': item, 'H': 9 * item}[step[1]])
			}
		}
		var kept []string
		for _, principal := range "abc" {
			for _, name := range "1234LH" {
				if step, found := cache.Get(string(principal), string(name)); found {
					kept = append(kept, step)
				}
			}
		}
		assert.Equal(t, c.kept, strings.Join(kept, " "), name)
	}
}
