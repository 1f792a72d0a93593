package oracle

import (
	"slices"
	"strings"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// hierarchySettingTracker tracks when hierarchical locking is enabled in each namespace. It is enabled by default.
type hierarchySettingTracker struct {
	// changesByPath lists each path's hierarchy setting changes in log order.
	changesByPath map[string][]hierarchyChange
	// seenRequests tracks executed requests by session and sequence number, so that retries are ignored.
	seenRequests map[[2]uint64]bool
}

type hierarchyChange struct {
	seq     uint64
	enabled bool
	// isRemoval is set if the path's rules were removed, so that it inherits the setting again.
	isRemoval bool
}

func newHierarchySettings() *hierarchySettingTracker {
	return &hierarchySettingTracker{changesByPath: map[string][]hierarchyChange{}, seenRequests: map[[2]uint64]bool{}}
}

func collectHierarchySettings(log *history.Log) *hierarchySettingTracker {
	h := newHierarchySettings()
	for _, l := range log.Lines {
		if e, ok := l.Event.(history.Entry); ok {
			h.applyEntry(l.Seq, e)
		}
	}
	return h
}

func (h *hierarchySettingTracker) applyEntry(seq uint64, e history.Entry) {
	for i, c := range e.Commands {
		if c.Kind != history.CommandSetRules || i >= len(e.Results) || e.Results[i].Kind != history.ResultDone || namespaceOf(c.Path) != c.Path {
			continue
		}
		key := [2]uint64{c.Session, c.Sequence}
		if h.seenRequests[key] {
			continue
		}
		h.seenRequests[key] = true
		enabled := c.Hierarchy == history.SwitchOn
		if c.Hierarchy == 0 { // the command leaves the setting unchanged, so keep the current value
			enabled = h.isEnabledAt(c.Path, seq)
		}
		h.changesByPath[c.Path] = append(h.changesByPath[c.Path], hierarchyChange{seq, enabled, c.Hierarchy == history.SwitchUnset})
	}
}

func (h *hierarchySettingTracker) isEnabledAt(path string, seq uint64) bool {
	for _, rulesPath := range []string{namespaceOf(path), rootPath} {
		for _, change := range slices.Backward(h.changesByPath[rulesPath]) {
			if change.seq > seq {
				continue
			}
			if change.isRemoval {
				break
			}
			return change.enabled
		}
	}
	return true
}

// conflictScope returns the conflict scope of path at event seq: its namespace if hierarchical locking is
// enabled, and otherwise the path itself.
func (h *hierarchySettingTracker) conflictScope(path string, seq uint64) string {
	if h.isEnabledAt(path, seq) {
		return namespaceOf(path)
	}
	return path
}

type pathMode struct {
	path string
	mode history.Mode
}

// conflictsWith reports whether two locks conflict, including through intention locks on their
// ancestors.
func (m pathMode) conflictsWith(other pathMode) bool {
	switch {
	case m.path == other.path:
		return !history.Compatible(m.mode, other.mode)
	case model.IsAtOrBelow(other.path, m.path):
		return !history.Compatible(m.mode, history.IntentMode(other.mode))
	case model.IsAtOrBelow(m.path, other.path):
		return !history.Compatible(history.IntentMode(m.mode), other.mode)
	}
	return false
}

// rootPath holds the default rules.
const rootPath = "/"

func namespaceOf(path string) string {
	if i := strings.IndexByte(path[1:], '/'); i >= 0 {
		return path[:i+1]
	}
	return path
}
