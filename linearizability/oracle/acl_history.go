package oracle

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// aclHistory tracks ACL changes and client principals over a run. Everything is allowed until an ACL is set.
type aclHistory struct {
	principals map[string]string
	versions   []aclVersion
}

// aclVersion records an ACL together with the event and log index at which it took effect.
type aclVersion struct {
	seq, index uint64
	acl        model.ACL
}

func newACLHistory(log *history.Log) *aclHistory {
	acls := &aclHistory{principals: map[string]string{}}
	setsACL := false
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Process:
			if e.Principal != "" {
				acls.principals[e.Name] = e.Principal
			}
		case history.Entry:
			setsACL = setsACL || slices.ContainsFunc(e.Commands, func(c history.Command) bool { return c.Kind == history.CommandSetACL })
		}
	}
	if setsACL {
		acls.replayLog(log)
	}
	return acls
}

// replayLog runs the log through the model to determine which ACL updates were accepted.
func (h *aclHistory) replayLog(log *history.Log) {
	service, lastIndex := model.New(log.Header().Limits), uint64(0)
	for _, l := range log.Lines {
		if e, ok := l.Event.(history.Epoch); ok {
			service.StartEpoch(e) // frees the quota used by discarded sessions
		}
		e, ok := l.Event.(history.Entry)
		if !ok || e.Index <= lastIndex {
			continue
		}
		lastIndex = e.Index
		if _, changes := service.Apply(e); slices.ContainsFunc(changes, func(c history.Change) bool { return c.Kind == history.ChangeACLSet }) {
			h.versions = append(h.versions, aclVersion{l.Seq, e.Index, service.ACL()})
		}
	}
}

// aclsBetween returns every ACL that was in effect between the log index fromIndex and the event toSeq.
// A node may have used any of them to filter a response.
func (h *aclHistory) aclsBetween(fromIndex, toSeq uint64) []model.ACL {
	var acls []model.ACL
	for _, version := range slices.Backward(h.versions) {
		if version.seq > toSeq {
			continue
		}
		acls = append(acls, version.acl)
		if version.index <= fromIndex {
			return acls
		}
	}
	return append(acls, model.ACL{})
}

// wasAlwaysReadable reports whether client was allowed to read path for the whole period between the given log
// index and event.
func (h *aclHistory) wasAlwaysReadable(client, path string, fromIndex, toSeq uint64) bool {
	return len(h.versions) == 0 || !slices.ContainsFunc(h.aclsBetween(fromIndex, toSeq), func(acl model.ACL) bool {
		return !acl.Allows(h.principals[client], history.PermissionRead, pathOrRoot(path))
	})
}

// wasEverReadable reports whether client was allowed to read path at any point between the given log
// index and event.
func (h *aclHistory) wasEverReadable(client, path string, fromIndex, toSeq uint64) bool {
	return len(h.versions) == 0 || slices.ContainsFunc(h.aclsBetween(fromIndex, toSeq), func(acl model.ACL) bool {
		return acl.Allows(h.principals[client], history.PermissionRead, pathOrRoot(path))
	})
}

// couldAlwaysReadAnyBelow reports whether client was allowed to read some path at or below prefix
// for the whole period between the given log index and event.
func (h *aclHistory) couldAlwaysReadAnyBelow(client, prefix string, fromIndex, toSeq uint64) bool {
	return len(h.versions) == 0 || !slices.ContainsFunc(h.aclsBetween(fromIndex, toSeq), func(acl model.ACL) bool {
		return !acl.CanReadAnyBelow(h.principals[client], pathOrRoot(prefix))
	})
}

// lastACLIndexBefore returns the log index of the last ACL committed before the given event. A linearizable read
// sent at that event cannot use an older ACL.
func (h *aclHistory) lastACLIndexBefore(seq uint64) (index uint64) {
	for _, version := range h.versions {
		if version.seq < seq {
			index = version.index
		}
	}
	return index
}

// pathOrRoot returns path, or "/" for session changes, which have no path.
func pathOrRoot(path string) string { return cmp.Or(path, rootPath) }
