package redis

import (
	"cmp"

	"lockstep/engine"
)

func get(t *txn, args []string) (reply, error) { return t.key(args[1]).get(), nil }

func getMany(t *txn, args []string) (reply, error) {
	if len(args)-1 > engine.MaxKeysPerRequest { // even if they are all the same key
		return null, errTooManyKeys
	}
	values := make([]reply, len(args)-1)
	for i, name := range args[1:] {
		values[i] = t.key(name).get()
	}
	return array(values...), nil
}

// getRange implements GETRANGE key first last. Negative positions count from the end.
func getRange(t *txn, args []string) (reply, error) {
	first, errFirst := number(args[2])
	last, errLast := number(args[3])
	if err := cmp.Or(errFirst, errLast); err != nil || last < first && first < 0 {
		return bulk(""), err
	}
	value := t.key(args[1]).get().Text
	size := int64(len(value))
	if first < 0 {
		first = max(size+first, 0)
	}
	if last < 0 {
		last = max(size+last, 0)
	}
	end := min(last, size-1) + 1
	return bulk(value[min(first, end):end]), nil
}

func length(t *txn, args []string) (reply, error) {
	return integer(int64(len(t.key(args[1]).value()))), nil
}

func exists(t *txn, args []string) (reply, error) {
	found := integer(0)
	for _, name := range args[1:] {
		found.Int += boolean(t.key(name).exists()).Int
	}
	return found, nil
}

func typeOf(t *txn, args []string) (reply, error) {
	if t.key(args[1]).exists() {
		return status("string"), nil
	}
	return status("none"), nil
}

// placeholder stands in for a token that the cluster has not assigned yet. Like the real token, it is larger than all earlier ones.
const placeholder = 1 << 53

// token implements LOCKSTEP.TOKEN key [value]. If value is omitted, a client that has lost the lock
// gets the new holder's token.
func token(t *txn, args []string) (reply, error) {
	if len(args) > 3 {
		return null, errArity(args[0])
	}
	k := t.key(args[1])
	switch {
	case !k.exists() || k.was.blocked || len(args) == 3 && !k.has(args[2]):
		return null, nil
	case k.action != put:
		return integer(int64(k.was.token)), nil
	}
	k.tokenRead = true
	if t.script == scriptRunning {
		t.script = scriptSealed
	}
	if assigned := t.tokens[k.path]; assigned != 0 {
		return integer(int64(assigned)), nil
	}
	t.usedPlaceholder = true // fillInTokens replaces this reply before it is sent
	return integer(placeholder), nil
}
