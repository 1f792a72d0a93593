package redis

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// foreign is the value of a key whose lock is held or waited for through another protocol.
const foreign = "lockstep: held through another protocol"

// state is a key as the engine has it; see lockstepv1.KeyState.
type state struct {
	token   uint64
	until   int64
	blocked bool
	data    string
}

func stateOf(m *lockstepv1.KeyState) state {
	return state{token: m.GetToken(), until: m.GetUntilNs(), blocked: m.GetBlocked(), data: string(m.GetData())}
}

// key is a key as the commands of a transaction have left it.
type key struct {
	path string
	// was is the state on which the commands run. It is a guess unless sure is set.
	was  state
	sure bool
	// action, data, hold and forced are those of lockstepv1.KeyChange.
	action lockstepv1.KeyAction
	data   string
	hold   time.Duration
	forced bool
	// compared is set if the present command has read the value. made counts how often the transaction has made the key.
	compared bool
	made     int
	// fenced is set if the present command has read the token of the new key. The key must then get its grant.
	fenced bool
}

const (
	put    = lockstepv1.KeyAction_KEY_ACTION_PUT
	hold   = lockstepv1.KeyAction_KEY_ACTION_HOLD
	remove = lockstepv1.KeyAction_KEY_ACTION_DELETE
)

func (k *key) exists() bool {
	return k.action == put || k.action != remove && (k.was.token != 0 || k.was.blocked)
}

// value returns the value, or "" if the key does not exist.
func (k *key) value() string {
	switch {
	case k.action == put || k.action == remove:
		return k.data
	case k.was.blocked:
		return foreign
	default:
		return k.was.data
	}
}

// get returns the value to a client, which can then know whether the key is its own.
func (k *key) get() reply {
	k.compared = true
	if !k.exists() {
		return null
	}
	return bulk(k.value())
}

func (k *key) has(value string) bool { return k.get().Text == value && k.exists() }

// set gives the key a value and a hold, which is 0 for no end. Redlock extends its keys this way, so the same value keeps its token.
func (k *key) set(value string, d time.Duration) error {
	switch {
	case len(value) > engine.MaxValueBytes:
		return errLongValue
	case k.exists() && k.value() == value:
		return k.expire(d)
	}
	if err := k.delete(); err != nil {
		return err
	}
	k.action, k.data, k.hold = put, value, d
	k.made++
	return nil
}

// expire gives an existing key a hold, which is 0 for no end.
func (k *key) expire(d time.Duration) error {
	if k.was.blocked {
		return errBlocked(k.path)
	}
	k.hold = d
	if k.action != put {
		k.action = hold
	}
	return nil
}

func (k *key) delete() error {
	switch {
	case k.was.blocked:
		return errBlocked(k.path)
	case k.fenced:
		return errAfterToken
	case k.was.token == 0:
		k.action = 0
	case k.action == put || k.action == remove:
		k.action = remove
	default:
		k.action, k.forced = remove, !k.compared
	}
	k.data, k.hold = "", 0
	return nil
}
