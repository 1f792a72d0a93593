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

func (w *worker) runRedisProgram(ctx context.Context, step *plan.RunRedisProgram) bool {
	if !w.ensureRedisClient() {
		return false
	}
	batches := slices.DeleteFunc(redisProgramBuilder{w, step}.buildBatches(),
		func(batch []history.RedisStatement) bool { return len(batch) == 0 })
	op := w.recordCall(history.Call{
		Worker: w.name, Operation: history.OpRedisProgram, Path: "/redis/" + itoa(step.DB), Program: history.ListOf(slices.Concat(batches...)...),
	})
	ctx, cancel := w.withTimeout(ctx, step.Timeout+step.PauseBeforeBatch)
	defer cancel()
	r := history.Return{Outcome: history.OutcomeOK}
	var allReplies []history.RedisReply
	for i, batch := range batches {
		if i > 0 {
			w.sleepUnlessHealed(ctx, step.PauseBeforeBatch)
		}
		var commands [][]string
		for _, s := range batch {
			commands = append(commands, statementToArgs(s))
		}
		replies, err := w.redisClient.sendPipeline(ctx, op, redisOptions{step.DB, step.RESP3}, commands...)
		allReplies = append(allReplies, replies...)
		if err != nil {
			r.Outcome, r.Detail = history.OutcomeUnknown, err.Error()
			break
		}
		if slices.ContainsFunc(replies, func(r history.RedisReply) bool { return strings.HasPrefix(r.ErrorMessage(), unknownOutcomePrefix) }) {
			w.redisClient.close() // the next batch could overtake a command with an unknown outcome
			break
		}
	}
	r.Replies = history.ListOf(allReplies...)
	w.recordReturn(op, r)
	if r.Outcome != history.OutcomeOK || step.RotateNodes {
		w.redisClient.nodeIndex++
	}
	return r.Outcome == history.OutcomeOK
}

func statementToArgs(s history.RedisStatement) []string {
	if s.Script == nil {
		return strings.Fields(s.Command)
	}
	source, keys, args := statementsToLua(s.Script)
	switch s.Command {
	case "SCRIPT LOAD":
		return []string{"SCRIPT", "LOAD", source}
	case "EVALSHA":
		source = fmt.Sprintf("%x", sha1.Sum([]byte(source)))
	}
	return slices.Concat([]string{s.Command, source, itoa(len(keys))}, keys, args)
}

func statementsToLua(script []history.RedisStatement) (source string, keys, args []string) {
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
