package workload

import (
	"context"
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// program runs a program step.
func (w *worker) program(ctx context.Context, a *plan.RedisProgram) bool {
	if !w.useRedis() {
		return false
	}
	parts := slices.DeleteFunc(programBuilder{w, a}.program(), func(part []history.RedisStatement) bool { return len(part) == 0 })
	op := w.call(history.Call{
		Worker: w.name, Operation: history.OpRedisProgram, Path: "/redis/" + itoa(a.DB), Program: history.ListOf(slices.Concat(parts...)...),
	})
	ctx, cancel := w.within(ctx, a.Timeout+a.PauseBeforeBatch)
	defer cancel()
	r := history.Return{Outcome: history.OutcomeOK}
	var all []history.RedisReply
	for i, part := range parts {
		if i > 0 {
			w.pause(ctx, a.PauseBeforeBatch)
		}
		var commands [][]string
		for _, s := range part {
			commands = append(commands, wordsOf(s))
		}
		replies, err := w.redis.do(ctx, op, redisOptions{a.DB, a.RESP3}, commands...)
		all = append(all, replies...)
		if err != nil {
			r.Outcome, r.Detail = history.OutcomeUnknown, err.Error()
			break
		}
		if slices.ContainsFunc(replies, func(r history.RedisReply) bool { return strings.HasPrefix(r.ErrorMessage(), "TRYAGAIN") }) {
			w.redis.close() // the next batch could overtake a command with an unknown outcome
			break
		}
	}
	r.Replies = history.ListOf(all...)
	w.returned(op, r)
	if r.Outcome != history.OutcomeOK || a.RotateNodes {
		w.redis.next++
	}
	return r.Outcome == history.OutcomeOK
}

// wordsOf converts a statement to Redis command arguments.
func wordsOf(s history.RedisStatement) []string {
	if s.Script == nil {
		return strings.Fields(s.Command)
	}
	source, keys, args := sourceOf(s.Script)
	switch s.Command {
	case "SCRIPT LOAD":
		return []string{"SCRIPT", "LOAD", source}
	case "EVALSHA":
		source = fmt.Sprintf("%x", sha1.Sum([]byte(source)))
	}
	return slices.Concat([]string{s.Command, source, itoa(len(keys))}, keys, args)
}

// sourceOf translates statements to Lua.
func sourceOf(script []history.RedisStatement) (source string, keys, args []string) {
	source = "local all, last = {}, false\n"
	for _, s := range script {
		words := strings.Fields(s.Command)
		for i, word := range words {
			switch {
			case word[0] == 'k':
				keys = append(keys, word)
				words[i] = fmt.Sprintf("KEYS[%d]", len(keys))
			case word[0] >= 'a':
				args = append(args, word)
				words[i] = fmt.Sprintf("ARGV[%d]", len(args))
			case word[0] >= 'A':
				words[i] = "'" + strings.ToLower(word) + "'"
			}
		}
		function, condition := "call", "true"
		if s.Protected {
			function = "pcall"
		}
		if s.IfPrevious {
			condition = "last and last ~= 0"
		} else if s.UnlessPrevious {
			condition = "not last or last == 0"
		}
		source += fmt.Sprintf("if %s then last = redis.%s(%s) all[#all+1] = last end\n", condition, function, strings.Join(words, ","))
	}
	return source + "return all", keys, args
}
