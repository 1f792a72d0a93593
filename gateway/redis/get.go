package redis

import (
	"cmp"

	"lockstep/engine"
)

func cmdGet(t *txn, args []string) (reply, error) { return t.keyByName(args[1]).readValue(), nil }

func cmdMGet(t *txn, args []string) (reply, error) {
	if len(args)-1 > engine.MaxKeysPerRequest { // even if they are all the same key
		return nullReply, errTooManyKeys
	}
	values := make([]reply, len(args)-1)
	for i, name := range args[1:] {
		values[i] = t.keyByName(name).readValue()
	}
	return arrayReply(values...), nil
}

// cmdGetRange implements GETRANGE key first last. Negative positions count from the end.
func cmdGetRange(t *txn, args []string) (reply, error) {
	first, errFirst := parseInt(args[2])
	last, errLast := parseInt(args[3])
	if err := cmp.Or(errFirst, errLast); err != nil || last < first && first < 0 {
		return bulkReply(""), err
	}
	value := t.keyByName(args[1]).readValue().Text
	size := int64(len(value))
	if first < 0 {
		first = max(size+first, 0)
	}
	if last < 0 {
		last = max(size+last, 0)
	}
	end := min(last, size-1) + 1
	return bulkReply(value[min(first, end):end]), nil
}

func cmdStrLen(t *txn, args []string) (reply, error) {
	return intReply(int64(len(t.keyByName(args[1]).value()))), nil
}

func cmdExists(t *txn, args []string) (reply, error) {
	found := intReply(0)
	for _, name := range args[1:] {
		found.Int += boolReply(t.keyByName(name).exists()).Int
	}
	return found, nil
}

func cmdType(t *txn, args []string) (reply, error) {
	if t.keyByName(args[1]).exists() {
		return statusReply("string"), nil
	}
	return statusReply("none"), nil
}

// placeholderToken stands in for a token that the cluster has not assigned yet. Like the real
// token, it is larger than all earlier ones.
const placeholderToken = 1 << 53

// cmdLockstepToken implements LOCKSTEP.TOKEN key [value]. If value is omitted, a client that has lost the lock
// gets the new holder's token.
func cmdLockstepToken(t *txn, args []string) (reply, error) {
	if len(args) > 3 {
		return nullReply, errWrongArgCount(args[0])
	}
	k := t.keyByName(args[1])
	switch {
	case !k.exists() || k.initialState.heldByOtherProtocol || len(args) == 3 && !k.hasValue(args[2]):
		return nullReply, nil
	case k.netChange != actionPut:
		return intReply(int64(k.initialState.token)), nil
	}
	k.wasTokenRead = true
	if t.scriptState == scriptStateRunning {
		t.scriptState = scriptStateWritesForbidden
	}
	if assigned := t.tokensByPath[k.path]; assigned != 0 {
		return intReply(int64(assigned)), nil
	}
	t.usedPlaceholderToken = true // fillInTokens replaces this reply before it is sent
	return intReply(placeholderToken), nil
}
