package metrics

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
)

// ignored lists the paths at which long waits and expired leases are normal. Each includes the locks below it, and a * at its end
// stands for any text.
type ignored []string

func (patterns ignored) has(path string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if prefix, open := strings.CutSuffix(pattern, "*"); open {
			return strings.HasPrefix(path, prefix)
		}
		return lockpath.Contains(pattern, path)
	})
}
