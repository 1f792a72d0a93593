package oracle

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// aclHistory knows the access control lists of a run, and the principals of its clients. Without any list,
// everybody may do everything.
type aclHistory struct {
	principals map[string]string
	lists      []listSet
}

// listSet is an access control list that was set in an entry.
type listSet struct {
	seq, index  uint64
	permissions model.ACL
}

func newACLHistory(log *history.Log) *aclHistory {
	s := &aclHistory{principals: map[string]string{}}
	governed := false
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Process:
			if e.Principal != "" {
				s.principals[e.Name] = e.Principal
			}
		case history.Entry:
			governed = governed || slices.ContainsFunc(e.Commands, func(c history.Command) bool { return c.Kind == history.CommandSetACL })
		}
	}
	if governed {
		s.replay(log)
	}
	return s
}

// replay finds the lists that were accepted. Only the state decides that.
func (s *aclHistory) replay(log *history.Log) {
	service, last := model.New(log.Header().Limits), uint64(0)
	for _, l := range log.Lines {
		if e, is := l.Event.(history.Epoch); is {
			service.Renew(e) // sessions that it ended count towards no quota
		}
		e, is := l.Event.(history.Entry)
		if !is || e.Index <= last {
			continue
		}
		last = e.Index
		if _, changes := service.Apply(e); slices.ContainsFunc(changes, func(c history.Change) bool { return c.Kind == history.ChangeACLSet }) {
			s.lists = append(s.lists, listSet{l.Seq, e.Index, service.ACL()})
		}
	}
}

// during returns the lists that a node could follow when it told a client, at the event until, of the
// state at an index or of something that happened there. A node knows no later list than the log.
func (s *aclHistory) during(index, until uint64) []model.ACL {
	var all []model.ACL
	for _, l := range slices.Backward(s.lists) {
		if l.seq > until {
			continue
		}
		all = append(all, l.permissions)
		if l.index <= index {
			return all
		}
	}
	return append(all, model.ACL{})
}

// always reports whether a client could read a path all the time from an index on, up to an event.
func (s *aclHistory) always(client, path string, index, until uint64) bool {
	return len(s.lists) == 0 || !slices.ContainsFunc(s.during(index, until), func(a model.ACL) bool {
		return !a.May(s.principals[client], history.Read, pathOr(path))
	})
}

// ever reports whether a client could read a path at some moment from an index on, up to an event.
func (s *aclHistory) ever(client, path string, index, until uint64) bool {
	return len(s.lists) == 0 || slices.ContainsFunc(s.during(index, until), func(a model.ACL) bool {
		return a.May(s.principals[client], history.Read, pathOr(path))
	})
}

// meets reports whether a client could read something at or below a prefix all the time from an index
// on, up to an event.
func (s *aclHistory) meets(client, prefix string, index, until uint64) bool {
	return len(s.lists) == 0 || !slices.ContainsFunc(s.during(index, until), func(a model.ACL) bool {
		return !a.ReadsAnyBelow(s.principals[client], pathOr(prefix))
	})
}

// known returns the lowest index whose access control list may apply to a linearizable read that was requested at an event.
func (s *aclHistory) known(asked uint64) (index uint64) {
	for _, l := range s.lists {
		if l.seq < asked {
			index = l.index
		}
	}
	return index
}

// pathOr returns the path that a change is about. Those of sessions are about everything.
func pathOr(path string) string { return cmp.Or(path, everything) }
