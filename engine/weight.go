package engine

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
)

// A request for one lock with up to plainPlaces path segments has a weight of 1. Each PerWeight
// constant is the amount of extra work that adds 1 to the weight.
const (
	plainPlaces     = 8
	placesPerWeight = 4
	bytesPerWeight  = 1024
	// pathPerWeight is the number of path bytes per unit of weight. It is low because every node writes a
	// path to its audit log twice and indexes it.
	pathPerWeight = 128
	// stepsPerWeight is the number of search steps per unit of weight. It deliberately overcharges for
	// searches, because they block all other requests on every node.
	stepsPerWeight = 16
	// Cancellations may update many queues, and rule changes cause later entries to revisit every waiter.
	cancelWeight = 4
	rulesWeight  = 64
)

// Weight estimates the cost of applying a command. Nodes use it to limit batch sizes and enforce
// request quotas, because a small command can be expensive.
func Weight(c Command) int {
	switch c := c.(type) {
	case *Acquire:
		return c.weight()
	case *AcquireLease:
		request := c.acquire()
		return request.weight() + len(c.Data)/bytesPerWeight
	case *ChangeKeys:
		return c.weight()
	case *CopyValues:
		return c.weight()
	case *TakePermits:
		return max(1, len(c.Limits))
	case *SetRoutes, *ActivateCluster, *SetClusters, *TransferRange, *AcceptRange, *SpreadNamespace:
		return rulesWeight
	case *SetValue:
		return weightOf(lockpath.Depth(c.Path)) + len(c.Data)/bytesPerWeight
	case onLock:
		path, _ := c.lock()
		return weightOf(lockpath.Depth(path))
	case *Cancel, *AckRevocation:
		return cancelWeight
	case *SetRules, *SetACL:
		return rulesWeight
	default:
		return 1
	}
}

func (c *Acquire) weight() int {
	places := lockpath.Depth(c.Path)
	bytes := len(c.Path)
	long := len(c.Path) / pathPerWeight
	previous := c.Path
	for i := range c.AdditionalLocks {
		path := c.AdditionalLocks[i].Path
		places += lockpath.Depth(path) - sharedSegments(previous, path)
		bytes += len(path)
		long += len(path) / pathPerWeight
		previous = path
	}
	bytes += c.Source.Bytes() * (1 + len(c.AdditionalLocks)) // the link is written to the audit log once per lock
	return max(weightOf(places)+bytes/bytesPerWeight, 1+long)
}

// Searched calls charge with the weight of each principal's deadlock searches in the last entry,
// ignoring short searches. Weight cannot include this cost because it is not known in advance.
func (e *Engine) Searched(charge func(principal string, weight int)) {
	var long []string
	for principal, searchSteps := range e.stepsUsed {
		if searchSteps >= stepsPerWeight {
			long = append(long, principal)
		}
	}
	slices.Sort(long)
	for _, principal := range long {
		charge(principal, e.stepsUsed[principal]/stepsPerWeight)
	}
}

// weightOf returns the weight of a request for a number of locks, including their ancestors.
func weightOf(places int) int { return 1 + max(0, places-plainPlaces)/placesPerWeight }

// sharedSegments returns the number of leading segments that two paths have in common.
func sharedSegments(a, b string) int {
	i := 0
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	shared := strings.Count(a[:i], "/")
	if i > 0 && (i == len(a) || a[i] == '/') && (i == len(b) || b[i] == '/') {
		return shared
	}
	return max(0, shared-1) // the last segment matches only partially
}
