package engine

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
)

// Work is counted in plain requests: a request for one lock, with up to plainPlaces segments in its path, weighs 1. The
// other constants say what weighs as much in addition.
const (
	plainPlaces     = 8
	placesPerWeight = 4
	bytesPerWeight  = 1024
	// pathPerWeight is for the bytes of one path, which every node writes to its audit log twice, and indexes there.
	pathPerWeight = 128
	// stepsPerWeight is low for the time that search steps take, because all nodes search at once, and all requests wait meanwhile.
	stepsPerWeight = 16
	// weightOfCancel is for a request that may have stood in many queues, and weightOfRules for a command that makes
	// the next entries look at all waiting requests.
	weightOfCancel = 4
	weightOfRules  = 64
)

// Weight estimates the work that a command causes. Nodes bound the weight of an entry, and charge principals with it,
// because a command of a few bytes may cause much work.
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
	case *SetRoutes, *ActivateCluster, *SetClusters, *TransferRange, *AcceptRange, *Spread:
		return weightOfRules
	case *SetValue:
		return weightOf(lockpath.Depth(c.Path)) + len(c.Data)/bytesPerWeight
	case onLock:
		path, _ := c.lock()
		return weightOf(lockpath.Depth(path))
	case *Cancel, *RevocationSeen:
		return weightOfCancel
	case *SetRules, *SetACL:
		return weightOfRules
	default:
		return 1
	}
}

func (c *Acquire) weight() int {
	places := lockpath.Depth(c.Path)
	bytes := len(c.Path)
	long := len(c.Path) / pathPerWeight
	previous := c.Path
	for i := range c.And {
		path := c.And[i].Path
		places += lockpath.Depth(path) - sharedSegments(previous, path)
		bytes += len(path)
		long += len(path) / pathPerWeight
		previous = path
	}
	bytes += c.Source.Bytes() * (1 + len(c.And)) // the audit log has the link once for each lock
	return max(weightOf(places)+bytes/bytesPerWeight, 1+long)
}

// Searched calls charge with the weight of each principal's deadlock searches in the last entry. Weight cannot include it,
// because the length of a search is not known in advance. It leaves out short searches.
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

// sharedSegments returns how many segments two paths have in common from the start.
func sharedSegments(a, b string) int {
	i := 0
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	shared := strings.Count(a[:i], "/")
	if i > 0 && (i == len(a) || a[i] == '/') && (i == len(b) || b[i] == '/') {
		return shared
	}
	return max(0, shared-1) // the last segment is not complete in both
}
