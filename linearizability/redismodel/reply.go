package redismodel

import (
	"slices"
	"strconv"
	"strings"

	"lockstep/linearizability/history"
)

// ReplyPattern matches the valid replies to a command.
type ReplyPattern []elementPattern

// elementPattern matches an exact string, a prefix or an integer range.
type elementPattern struct {
	exactText, prefix string
	minInt, maxInt    int64
}

var (
	okReply    = textReply("+OK")
	nullReply  = textReply(history.RedisNull)
	errorReply = ReplyPattern{{prefix: "-"}}
)

func textReply(s string) ReplyPattern { return ReplyPattern{{exactText: s}} }
func integerReply(n int) ReplyPattern { return ReplyPattern{{minInt: int64(n), maxInt: int64(n)}} }

func arrayReply(items []ReplyPattern) ReplyPattern {
	return append(textReply("*"+strconv.Itoa(len(items))), slices.Concat(items...)...)
}

func (r ReplyPattern) isError() bool { return slices.Equal(r, errorReply) }

// Matches reports whether the actual reply matches r.
func (r ReplyPattern) Matches(actual history.RedisReply) bool {
	return slices.EqualFunc(r, actual, func(e elementPattern, got string) bool {
		switch {
		case e.exactText != "":
			return got == e.exactText
		case e.prefix != "":
			return strings.HasPrefix(got, e.prefix)
		}
		digits, isInteger := strings.CutPrefix(got, ":")
		n, err := strconv.ParseInt(digits, 10, 64)
		return isInteger && err == nil && e.minInt <= n && n <= e.maxInt
	})
}
