package redismodel

import (
	"slices"
	"strconv"
	"strings"

	"lockstep/linearizability/history"
)

// Reply is a pattern that matches the valid replies to a command.
type Reply []element

// element matches an exact string, a prefix or an integer range.
type element struct {
	text, prefix string
	least, most  int64
}

var (
	ok      = text("+OK")
	null    = text(history.RedisNull)
	failure = Reply{{prefix: "-"}}
)

func text(s string) Reply { return Reply{{text: s}} }
func integer(n int) Reply { return Reply{{least: int64(n), most: int64(n)}} }

func array(items []Reply) Reply {
	return append(text("*"+strconv.Itoa(len(items))), slices.Concat(items...)...)
}

func (r Reply) failed() bool { return slices.Equal(r, failure) }

// Allows reports whether the actual reply matches r.
func (r Reply) Allows(told history.RedisReply) bool {
	return slices.EqualFunc(r, told, func(e element, got string) bool {
		switch {
		case e.text != "":
			return got == e.text
		case e.prefix != "":
			return strings.HasPrefix(got, e.prefix)
		}
		digits, is := strings.CutPrefix(got, ":")
		n, err := strconv.ParseInt(digits, 10, 64)
		return is && err == nil && e.least <= n && n <= e.most
	})
}
