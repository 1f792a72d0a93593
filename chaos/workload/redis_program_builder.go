package workload

import (
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// Command templates. GT and LT use extreme TTLs, because the oracle does not know a key's exact remaining time.
var (
	readTemplates = []string{
		"GET key", "GET key", "MGET key other", "EXISTS key", "EXISTS key other", "STRLEN key", "TYPE key", "PTTL key", "PTTL key",
	}
	writeTemplates = []string{
		"SET key value NX PX ms", "SET key value NX PX ms", "SET key value NX PX ms", "SET key value EX s NX", "SET key value NX GET PX ms",
		"SET key value PX ms", "SET key value GET PX ms", "SET key value XX PX ms", "SET key value XX KEEPTTL",
		"SET key value IFEQ value PX ms", "SET key value IFEQ value KEEPTTL", "SET key value IFNE value PX ms",
		"SETEX key s value", "PSETEX key ms value", "SET key value PX 0",
		"PEXPIRE key ms", "PEXPIRE key ms", "EXPIRE key s", "PEXPIRE key ms NX", "PEXPIRE key ms XX", "PEXPIRE key 0", "EXPIRE key -1",
		"PEXPIRE key 1 GT", "PEXPIRE key 9000 LT",
		"DEL key", "DEL key other", "UNLINK key", "GETDEL key", "DELEX key IFEQ value", "DELEX key IFNE value", "DELIFEQ key value",
	}
	// noTTLTemplates create keys without a TTL. They are only used in scripts and transactions, which
	// then add a TTL so that the keys expire.
	noTTLTemplates = []string{
		"SET key value", "SETNX key value", "GETSET key value", "PERSIST key", "MSET key value other value", "MSETNX key value other value",
	}
	noTTLProbeTemplates = []string{"PTTL key", "PTTL key", "PEXPIRE key ms XX", "PEXPIRE key ms NX", "PEXPIRE key 1 GT", "PEXPIRE key 9000 LT"}
	// lastCommandTemplates are used at the end of a program, because a new key must not be modified after its token has been read.
	lastCommandTemplates = []string{"LOCKSTEP.TOKEN key", "LOCKSTEP.TOKEN key value", "TTL key"}
)

// acquireKeyTemplate is often used as a program's first command, because most commands have no effect on a missing key.
const acquireKeyTemplate = "SET key value NX PX 2500"

// redisProgramBuilder generates the commands of a program step.
type redisProgramBuilder struct {
	*worker
	step *plan.RedisProgram
}

func (a redisProgramBuilder) pickOne(choices ...string) string {
	return choices[a.randIntN(len(choices))]
}
func (a redisProgramBuilder) randomKey() string {
	return "k" + itoa(a.step.FirstKey+a.randIntN(a.step.KeyCount))
}

// fillTemplates instantiates templates with the same two keys. It uses few distinct values so that comparisons
// often match.
func (a redisProgramBuilder) fillTemplates(templates ...string) (statements []history.RedisStatement) {
	key, other := a.randomKey(), a.randomKey()
	for _, template := range templates {
		words := strings.Fields(template)
		for i, word := range words {
			switch word {
			case "key":
				words[i] = key
			case "other":
				words[i] = other
			case "value":
				words[i] = a.pickOne("me", "me", "me", "mE", "me2")
			case "ms":
				words[i] = itoa(20<<a.randIntN(8) + a.randIntN(20))
			case "s":
				words[i] = a.pickOne("1", "2")
			}
		}
		statements = append(statements, history.RedisStatement{Command: strings.Join(words, " ")})
	}
	return statements
}

// buildBatches returns the statements, grouped into pipelined batches.
func (a redisProgramBuilder) buildBatches() [][]history.RedisStatement {
	length := 1 + a.randIntN(a.step.MaxCommands)
	var statements []history.RedisStatement
	switch a.step.BatchKind {
	case plan.BatchTransaction:
		return a.buildTransaction(length)
	case plan.BatchScript:
		statements = a.buildScript(length)
		if a.randIntN(3) == 0 {
			statements = []history.RedisStatement{{Command: "SCRIPT LOAD", Script: statements[0].Script}, {Command: "EVALSHA", Script: statements[0].Script}}
		}
	case plan.BatchPipeline:
		for range length {
			statements = append(statements, a.randomPipelineCommand()...)
		}
		if a.step.PauseBeforeBatch == 0 { // put the write in the same batch as the other commands
			return [][]history.RedisStatement{append(a.fillTemplates(acquireKeyTemplate), statements...)}
		}
	}
	return [][]history.RedisStatement{a.maybeFillTemplate(2, acquireKeyTemplate), statements}
}

func (a redisProgramBuilder) randomPipelineCommand() []history.RedisStatement {
	switch a.randIntN(12) {
	case 0:
		return a.buildScript(2)
	case 1, 2:
		return a.fillTemplates(a.pickOne(lastCommandTemplates...))
	case 3:
		return a.fillTemplates(a.pickOne("PING", "HLEN key"))
	}
	return a.randomReadOrWrite()
}

func (a redisProgramBuilder) randomReadOrWrite() []history.RedisStatement {
	if a.randIntN(3) == 0 {
		return a.fillTemplates(a.pickOne(readTemplates...))
	}
	return a.fillTemplates(a.pickOne(writeTemplates...))
}

// randomAtomicCommands returns a command for a script or transaction, plus any required follow-up commands.
func (a redisProgramBuilder) randomAtomicCommands() []history.RedisStatement {
	if a.randIntN(6) == 0 {
		return a.fillTemplates(a.pickOne(noTTLTemplates...), a.pickOne(noTTLProbeTemplates...), "PEXPIRE key ms", "PEXPIRE other ms")
	}
	return a.randomReadOrWrite()
}

// maybeFillTemplate returns a statement built from a random template with probability 1/n, and nil otherwise.
func (a redisProgramBuilder) maybeFillTemplate(n int, templates ...string) []history.RedisStatement {
	if a.randIntN(n) > 0 {
		return nil
	}
	return a.fillTemplates(a.pickOne(templates...))
}

func (a redisProgramBuilder) buildScript(length int) []history.RedisStatement {
	var statements []history.RedisStatement
	for range length {
		next, condition := a.randomAtomicCommands(), a.randIntN(5)
		next[0].IfPrevious, next[0].UnlessPrevious = condition == 0, condition == 1
		next[0].Protected = a.randIntN(3) == 0
		statements = slices.Concat(statements, next, a.maybeFillTemplate(16, "SELECT 0", "SELECT 1", "HLEN key"))
	}
	return []history.RedisStatement{{Command: "EVAL", Script: append(statements, a.maybeFillTemplate(3, lastCommandTemplates...)...)}}
}

func (a redisProgramBuilder) buildTransaction(length int) [][]history.RedisStatement {
	var watch, queued []history.RedisStatement
	if a.randIntN(4) > 0 {
		afterWatch := a.pickOne("GET key", "GET key", "GET key", "PEXPIRE key ms", "SET key value XX KEEPTTL", a.pickOne(writeTemplates...))
		watch = a.fillTemplates(a.pickOne(acquireKeyTemplate, "GET key"), a.pickOne("WATCH key", "WATCH other key"), afterWatch)
	}
	for range length {
		queued = append(queued, a.randomAtomicCommands()...)
	}
	end := "EXEC"
	if a.randIntN(10) == 0 {
		end = "DISCARD"
	}
	return [][]history.RedisStatement{watch, slices.Concat(
		a.maybeFillTemplate(4, "WATCH key", "WATCH key", "UNWATCH"), a.fillTemplates("MULTI"), queued,
		a.maybeFillTemplate(12, "HLEN key"), a.maybeFillTemplate(3, lastCommandTemplates...), a.fillTemplates(end),
	)}
}
