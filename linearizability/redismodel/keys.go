package redismodel

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Moment is a candidate linearization point for Redis commands. It holds the key states at that point.
type Moment struct {
	// States maps paths to known key states.
	States map[string]history.KeyState
	// Tokens maps paths to the tokens of newly created keys.
	Tokens map[string]uint64
	// Earliest and Latest bound the log time used to compute remaining TTLs.
	Earliest, Latest time.Duration
}

// Keys collects the changes of consecutive commands at one Moment.
type Keys struct {
	at   *Moment
	used map[string]*key
	// impossible is set if the commands cannot have run at this Moment, because one of them used a key
	// with an unknown state or needed earlier changes to be committed first.
	impossible bool
}

// At returns an empty change set based on m.
func At(m *Moment) *Keys { return &Keys{at: m, used: map[string]*key{}} }

// ttl is a range of possible TTLs. The zero value means no expiry.
type ttl struct{ least, most time.Duration }

type key struct {
	was    history.KeyState
	exists bool
	value  string
	ttl    ttl
	// created is set if the key needs a new token, and retimed if it needs a new expiry time.
	created, retimed bool
	// promised is set if an earlier command created the key, and unkept if a later command then removed it.
	promised, unkept bool
	// compared is set if the current command read the value. forced is set if the old key was removed
	// without being read.
	compared, forced bool
}

// foreign is the placeholder value for a key whose lock is held or requested through another protocol.
const foreign = "lockstep: held through another protocol"

func (ks *Keys) key(path string) *key {
	if ks.used[path] == nil {
		was, known := ks.at.States[path]
		ks.impossible = ks.impossible || !known
		k := &key{was: was, exists: was.Token != 0 || was.Blocked, value: was.Data}
		if was.Blocked {
			k.value = foreign
		}
		if was.ExpiresAt != 0 {
			k.ttl = ttl{max(was.ExpiresAt-ks.at.Latest, time.Millisecond), max(was.ExpiresAt-ks.at.Earliest, time.Millisecond)}
		}
		ks.used[path] = k
	}
	return ks.used[path]
}

// atomically runs a command and rolls it back if it fails. Modifying a key that is blocked by another
// protocol always fails.
func (ks *Keys) atomically(command func() Reply) Reply {
	before := map[string]*key{}
	for path, k := range ks.used {
		before[path] = new(*k)
	}
	reply := command()
	for _, k := range ks.used {
		if k.was.Blocked && (k.created || k.retimed || !k.exists) {
			reply = failure
		}
	}
	if reply.failed() {
		ks.used = before
	}
	return reply
}

// endCommand resets the per-command state. It must be called after each client command.
func (ks *Keys) endCommand() {
	for _, k := range ks.used {
		ks.impossible = ks.impossible || k.unkept
		k.compared, k.promised = false, k.created
	}
}

// Amount reports whether the net effect of the commands so far is exactly the given changes.
func (ks *Keys) Amount(changes []history.KeyChange) bool {
	for path, k := range ks.used {
		if k.action() != 0 && !slices.ContainsFunc(changes, func(c history.KeyChange) bool { return c.Path == path }) {
			return false
		}
	}
	return !ks.impossible && !slices.ContainsFunc(changes, func(c history.KeyChange) bool { return !ks.key(c.Path).amounts(c) })
}

func (k *key) action() history.KeyAction {
	switch {
	case k.created:
		return history.KeyPut
	case k.retimed:
		return history.KeySetExpiry
	case !k.exists && k.was.Token != 0:
		return history.KeyDelete
	}
	return 0
}

func (k *key) amounts(c history.KeyChange) bool {
	lasts := k.ttl.least <= c.Hold && c.Hold <= k.ttl.most
	return c.Action == k.action() && c.Forced == k.forced && (c.Action == 0 || lasts) && (!k.created || c.Data == k.value)
}

func (k *key) show() Reply {
	if !k.exists {
		return null
	}
	return text("$" + k.value)
}

// satisfies reports whether the key satisfies a command's conditional options, such as NX.
func (k *key) satisfies(options []string) bool {
	for i, option := range options {
		switch option {
		case "NX":
			return !k.exists
		case "XX":
			return k.exists
		case "IFEQ":
			k.compared = true
			return k.exists && k.value == options[i+1]
		case "IFNE":
			return !k.exists || k.value != options[i+1]
		}
	}
	return true
}

// set writes the key. Its token is preserved if the value does not change.
func (k *key) set(value string, t ttl) {
	if !k.exists || k.value != value {
		k.remove()
		k.exists, k.created = true, true
	}
	k.value = value
	k.ttl, k.retimed = t, true
}

func (k *key) remove() {
	if k.exists && !k.created {
		k.forced = !k.compared
	}
	*k = key{was: k.was, compared: k.compared, forced: k.forced, unkept: k.unkept || k.promised}
}
