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

func errExpiry(command string) error {
	return fmt.Errorf("ERR invalid expire time in '%s' command: it must be between 1 ms and 100 years", strings.ToLower(command))
}

// parseExpiry converts the argument of EX, PX, EXAT or PXAT to a TTL. It returns 0 for a time in the past.
func (t *txn) parseExpiry(command, end, amount string) (time.Duration, error) {
	ms, err := number(amount)
	if err != nil {
		return 0, err
	}
	ms = max(ms, 0)
	if end == "ex" || end == "exat" {
		ms = min(ms, math.MaxInt64/1000) * 1000
	}
	if end == "exat" || end == "pxat" {
		ms = max(ms-t.wallTime().UnixMilli(), 0)
	}
	if ms > engine.MaxKeyTTL.Milliseconds() {
		return 0, errExpiry(command)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// expire returns the handler for a command such as PEXPIRE key amount [NX | XX | GT | LT].
func expire(end string) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		var nx, xx, gt, lt bool
		for _, word := range args[3:] {
			nx = nx || is(word, "nx")
			xx = xx || is(word, "xx")
			gt = gt || is(word, "gt")
			lt = lt || is(word, "lt")
			if option(word, "nx", "xx", "gt", "lt") == "" || nx && (xx || gt || lt) || gt && lt {
				return null, errors.New("ERR syntax error: the options are NX, or XX with one of GT and LT")
			}
		}
		d, err := t.parseExpiry(args[0], end, args[2])
		if err != nil {
			return null, err
		}
		k := t.key(args[1])
		if !k.exists() {
			return integer(0), nil
		}
		if len(args) > 3 {
			if left := t.remaining(k); left == 0 && (xx || gt) || left != 0 && (nx || gt && d <= left || lt && d >= left) {
				return integer(0), nil
			}
		}
		if d == 0 {
			return integer(1), k.delete()
		}
		return integer(1), k.expire(d)
	}
}

func persist(t *txn, args []string) (reply, error) {
	k := t.key(args[1])
	if t.remaining(k) == 0 {
		return integer(0), nil
	}
	return integer(1), k.expire(0)
}

// timeToLive returns the handler for TTL or PTTL.
func timeToLive(unit time.Duration) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		k := t.key(args[1])
		switch left := t.remaining(k); {
		case !k.exists():
			return integer(-2), nil
		case left == 0:
			return integer(-1), nil
		default:
			return integer(int64(left.Round(unit) / unit)), nil
		}
	}
}

func serverTime(t *txn, _ []string) (reply, error) {
	now := t.wallTime()
	return array(bulk(strconv.FormatInt(now.Unix(), 10)), bulk(strconv.Itoa(now.Nanosecond()/1000))), nil
}
