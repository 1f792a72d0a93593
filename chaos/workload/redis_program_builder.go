package workload

import (
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// Command templates. GT and LT use extreme TTLs, because the oracle does not know a key's exact remaining time.
var (
	redisReadTemplates = []string{
		"GET key", "GET key", "MGET key other", "EXISTS key", "EXISTS key other", "STRLEN key", "TYPE key", "PTTL key", "PTTL key",
	}
	redisWriteTemplates = []string{
		"SET key value NX PX ms", "SET key value NX PX ms", "SET key value NX PX ms", "SET key value EX s NX", "SET key value NX GET PX ms",
		"SET key value PX ms", "SET key value GET PX ms", "SET key value XX PX ms", "SET key value XX KEEPTTL",
		"SET key value IFEQ value PX ms", "SET key value IFEQ value KEEPTTL", "SET key value IFNE value PX ms",
		"SETEX key s value", "PSETEX key ms value", "SET key value PX 0", "SET key 7 PX ms",
		"PEXPIRE key ms", "PEXPIRE key ms", "EXPIRE key s", "PEXPIRE key ms NX", "PEXPIRE key ms XX", "PEXPIRE key 0", "EXPIRE key -1",
		"PEXPIRE key 1 GT", "PEXPIRE key 9000 LT",
		"DEL key", "DEL key other", "UNLINK key", "GETDEL key", "DELEX key IFEQ value", "DELEX key IFNE value", "DELIFEQ key value",
	}
	// redisNoTTLWriteTemplates create keys without a TTL. They are only used in scripts and transactions, which
	// then add a TTL so that the keys expire.
	redisNoTTLWriteTemplates = []string{
		"SET key value", "SETNX key value", "GETSET key value", "PERSIST key", "MSET key value other value", "MSETNX key value other value",
		"INCR key", "DECR key", "INCRBY key 0",
	}
	redisTTLProbeTemplates = []string{
		"PTTL key", "PTTL key", "PEXPIRE key ms XX", "PEXPIRE key ms NX", "PEXPIRE key 1 GT", "PEXPIRE key 9000 LT",
	}
	// redisFinalCommandTemplates are used at the end of a program, because a new key must not be modified
	// after its token has been read.
	redisFinalCommandTemplates = []string{"LOCKSTEP.TOKEN key", "LOCKSTEP.TOKEN key value", "TTL key"}
)

// redisAcquireTemplate is often used as a program's first command, because most commands have no
// effect on a missing key.
const redisAcquireTemplate = "SET key value NX PX 2500"

type redisProgramBuilder struct {
	*worker
	step *plan.RunRedisProgram
}

func (b redisProgramBuilder) pickOne(choices ...string) string {
	return choices[b.randIntN(len(choices))]
}

func (b redisProgramBuilder) randomKey() string {
	return "k" + itoa(b.step.FirstKey+b.randIntN(b.step.KeyCount))
}

// fillTemplates instantiates templates with the same two keys. It uses few distinct values so that comparisons
// often match.
func (b redisProgramBuilder) fillTemplates(templates ...string) (statements []history.RedisStatement) {
	key, other := b.randomKey(), b.randomKey()
	for _, template := range templates {
		words := strings.Fields(template)
		for i, word := range words {
			switch word {
			case "key":
				words[i] = key
			case "other":
				words[i] = other
			case "value":
				words[i] = b.pickOne("me", "me", "me", "mE", "me2")
			case "ms":
				words[i] = itoa(20<<b.randIntN(8) + b.randIntN(20))
			case "s":
				words[i] = b.pickOne("1", "2")
			}
		}
		statements = append(statements, history.RedisStatement{Command: strings.Join(words, " ")})
	}
	return statements
}

// buildBatches returns the statements, grouped into pipelined batches.
func (b redisProgramBuilder) buildBatches() [][]history.RedisStatement {
	length := 1 + b.randIntN(b.step.MaxCommands)
	var statements []history.RedisStatement
	switch b.step.BatchKind {
	case plan.BatchTransaction:
		return b.buildTransaction(length)
	case plan.BatchScript:
		statements = b.buildScript(length)
		if b.randIntN(3) == 0 {
			statements = []history.RedisStatement{
				{Command: "SCRIPT LOAD", Script: statements[0].Script}, {Command: "EVALSHA", Script: statements[0].Script},
			}
		}
	case plan.BatchPipeline:
		for range length {
			statements = append(statements, b.randomPipelineCommand()...)
		}
		if b.step.PauseBeforeBatch == 0 { // put the write in the same batch as the other commands
			return [][]history.RedisStatement{append(b.fillTemplates(redisAcquireTemplate), statements...)}
		}
	}
	return [][]history.RedisStatement{b.maybeFillTemplate(2, redisAcquireTemplate), statements}
}

func (b redisProgramBuilder) randomPipelineCommand() []history.RedisStatement {
	switch b.randIntN(12) {
	case 0:
		return b.buildScript(2)
	case 1, 2:
		return b.fillTemplates(b.pickOne(redisFinalCommandTemplates...))
	case 3:
		return b.fillTemplates(b.pickOne("PING", "HLEN key"))
	}
	return b.randomReadOrWrite()
}

func (b redisProgramBuilder) randomReadOrWrite() []history.RedisStatement {
	if b.randIntN(3) == 0 {
		return b.fillTemplates(b.pickOne(redisReadTemplates...))
	}
	return b.fillTemplates(b.pickOne(redisWriteTemplates...))
}

// randomAtomicCommands returns a command for a script or transaction, plus any required follow-up commands.
func (b redisProgramBuilder) randomAtomicCommands() []history.RedisStatement {
	if b.randIntN(6) == 0 {
		return b.fillTemplates(b.pickOne(redisNoTTLWriteTemplates...), b.pickOne(redisTTLProbeTemplates...), "PEXPIRE key ms", "PEXPIRE other ms")
	}
	return b.randomReadOrWrite()
}

// maybeFillTemplate returns a statement built from a random template with probability 1/n, and nil otherwise.
func (b redisProgramBuilder) maybeFillTemplate(n int, templates ...string) []history.RedisStatement {
	if b.randIntN(n) > 0 {
		return nil
	}
	return b.fillTemplates(b.pickOne(templates...))
}

func (b redisProgramBuilder) buildScript(length int) []history.RedisStatement {
	var statements []history.RedisStatement
	for range length {
		next, condition := b.randomAtomicCommands(), b.randIntN(5)
		next[0].IfPrevious, next[0].UnlessPrevious = condition == 0, condition == 1
		next[0].Protected = b.randIntN(3) == 0
		statements = slices.Concat(statements, next, b.maybeFillTemplate(16, "SELECT 0", "SELECT 1", "HLEN key"))
	}
	return []history.RedisStatement{{Command: "EVAL", Script: append(statements, b.maybeFillTemplate(3, redisFinalCommandTemplates...)...)}}
}

func (b redisProgramBuilder) buildTransaction(length int) [][]history.RedisStatement {
	var watch, queued []history.RedisStatement
	if b.randIntN(4) > 0 {
		afterWatch := b.pickOne("GET key", "GET key", "GET key", "PEXPIRE key ms", "SET key value XX KEEPTTL", b.pickOne(redisWriteTemplates...))
		watch = b.fillTemplates(b.pickOne(redisAcquireTemplate, "GET key"), b.pickOne("WATCH key", "WATCH other key"), afterWatch)
	}
	for range length {
		queued = append(queued, b.randomAtomicCommands()...)
	}
	end := "EXEC"
	if b.randIntN(10) == 0 {
		end = "DISCARD"
	}
	return [][]history.RedisStatement{watch, slices.Concat(
		b.maybeFillTemplate(4, "WATCH key", "WATCH key", "UNWATCH"), b.fillTemplates("MULTI"), queued,
		b.maybeFillTemplate(12, "HLEN key"), b.maybeFillTemplate(3, redisFinalCommandTemplates...), b.fillTemplates(end),
	)}
}
