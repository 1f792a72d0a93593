package redis

import (
	"math"
	"strconv"
)

// incrHandler returns the handler for INCR and INCRBY (sign +1) or DECR and DECRBY (sign -1).
//
// A counter is an ordinary key that is replaced on every update. Keys restored from a backup cannot be
// replaced, so a restored counter returns an error instead of reissuing numbers.
func incrHandler(sign int64) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		if len(args) == 2 {
			return t.incrementKey(args[1], sign)
		}
		amount, err := parseInt(args[2])
		if err != nil {
			return nullReply, err
		}
		if sign < 0 && amount == math.MinInt64 {
			return nullReply, errOverflow
		}
		return t.incrementKey(args[1], sign*amount)
	}
}

func (t *txn) incrementKey(name string, amount int64) (_ reply, err error) {
	k := t.keyByName(name)
	if k.initialState.heldByOtherProtocol {
		return nullReply, errHeldByOtherProtocol(k.path)
	}
	var old int64
	if k.exists() {
		old, err = parseInt(k.readValue().Text)
		if err != nil {
			return nullReply, err
		}
	}
	sum := old + amount
	if (sum < old) != (amount < 0) {
		return nullReply, errOverflow
	}
	return intReply(sum), k.set(strconv.FormatInt(sum, 10), t.remainingTTL(k))
}
