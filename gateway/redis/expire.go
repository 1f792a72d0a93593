package redis

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"lockstep/engine"
)

func errInvalidExpiry(command string) error {
	return fmt.Errorf("ERR invalid expire time in '%s' command: it must be between 1 ms and 100 years", strings.ToLower(command))
}

// parseExpiry converts the argument of EX, PX, EXAT or PXAT to a TTL. It returns 0 for a time in the past.
func (t *txn) parseExpiry(command, option, amount string) (time.Duration, error) {
	ms, err := parseInt(amount)
	if err != nil {
		return 0, err
	}
	ms = max(ms, 0)
	if option == "ex" || option == "exat" {
		ms = min(ms, math.MaxInt64/1000) * 1000
	}
	if option == "exat" || option == "pxat" {
		ms = max(ms-t.wallTime().UnixMilli(), 0)
	}
	if ms > engine.MaxKeyTTL.Milliseconds() {
		return 0, errInvalidExpiry(command)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// expireHandler returns the handler for a command such as PEXPIRE key amount [NX | XX | GT | LT].
func expireHandler(expiryOption string) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		var nx, xx, gt, lt bool
		for _, word := range args[3:] {
			nx = nx || equalFold(word, "nx")
			xx = xx || equalFold(word, "xx")
			gt = gt || equalFold(word, "gt")
			lt = lt || equalFold(word, "lt")
			if matchOption(word, "nx", "xx", "gt", "lt") == "" || nx && (xx || gt || lt) || gt && lt {
				return nullReply, errors.New("ERR syntax error: the options are NX, or XX with one of GT and LT")
			}
		}
		d, err := t.parseExpiry(args[0], expiryOption, args[2])
		if err != nil {
			return nullReply, err
		}
		k := t.keyByName(args[1])
		if !k.exists() {
			return intReply(0), nil
		}
		if len(args) > 3 {
			if left := t.remainingTTL(k); left == 0 && (xx || gt) || left != 0 && (nx || gt && d <= left || lt && d >= left) {
				return intReply(0), nil
			}
		}
		if d == 0 {
			return intReply(1), k.delete()
		}
		return intReply(1), k.setTTL(d)
	}
}

func cmdPersist(t *txn, args []string) (reply, error) {
	k := t.keyByName(args[1])
	if t.remainingTTL(k) == 0 {
		return intReply(0), nil
	}
	return intReply(1), k.setTTL(0)
}

func ttlHandler(unit time.Duration) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		k := t.keyByName(args[1])
		switch left := t.remainingTTL(k); {
		case !k.exists():
			return intReply(-2), nil
		case left == 0:
			return intReply(-1), nil
		default:
			return intReply(int64(left.Round(unit) / unit)), nil
		}
	}
}

func cmdTime(t *txn, _ []string) (reply, error) {
	now := t.wallTime()
	return arrayReply(bulkReply(strconv.FormatInt(now.Unix(), 10)), bulkReply(strconv.Itoa(now.Nanosecond()/1000))), nil
}
