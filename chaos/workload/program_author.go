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
	// endlessTemplates create keys without a TTL. They are only used in scripts and transactions, which
	// then add a TTL so that the keys expire.
	endlessTemplates = []string{
		"SET key value", "SETNX key value", "GETSET key value", "PERSIST key", "MSET key value other value", "MSETNX key value other value",
	}
	endlessProbes = []string{"PTTL key", "PTTL key", "PEXPIRE key ms XX", "PEXPIRE key ms NX", "PEXPIRE key 1 GT", "PEXPIRE key 9000 LT"}
	// finalTemplates are used at the end of a program, because a new key must not be modified after its token has been read.
	finalTemplates = []string{"LOCKSTEP.TOKEN key", "LOCKSTEP.TOKEN key value", "TTL key"}
)

// takeTemplate is often used as a program's first command, because most commands have no effect on a missing key.
const takeTemplate = "SET key value NX PX 2500"

// programBuilder generates the commands of a program step.
type programBuilder struct {
	*worker
	step *plan.RedisProgram
}

func (a programBuilder) pick(words ...string) string { return words[a.draw(len(words))] }
func (a programBuilder) key() string                 { return "k" + itoa(a.step.FirstKey+a.draw(a.step.KeyCount)) }

// fill instantiates templates with the same two keys. It uses few distinct values so that comparisons
// often match.
func (a programBuilder) fill(templates ...string) (all []history.RedisStatement) {
	key, other := a.key(), a.key()
	for _, template := range templates {
		words := strings.Fields(template)
		for i, word := range words {
			switch word {
			case "key":
				words[i] = key
			case "other":
				words[i] = other
			case "value":
				words[i] = a.pick("me", "me", "me", "mE", "me2")
			case "ms":
				words[i] = itoa(20<<a.draw(8) + a.draw(20))
			case "s":
				words[i] = a.pick("1", "2")
			}
		}
		all = append(all, history.RedisStatement{Command: strings.Join(words, " ")})
	}
	return all
}

// program returns the statements, grouped into pipelined batches.
func (a programBuilder) program() [][]history.RedisStatement {
	length := 1 + a.draw(a.step.MaxCommands)
	var all []history.RedisStatement
	switch a.step.BatchKind {
	case plan.BatchTransaction:
		return a.transaction(length)
	case plan.BatchScript:
		all = a.script(length)
		if a.draw(3) == 0 {
			all = []history.RedisStatement{{Command: "SCRIPT LOAD", Script: all[0].Script}, {Command: "EVALSHA", Script: all[0].Script}}
		}
	case plan.BatchPipeline:
		for range length {
			all = append(all, a.pipelined()...)
		}
		if a.step.PauseBeforeBatch == 0 { // put the write in the same batch as the other commands
			return [][]history.RedisStatement{append(a.fill(takeTemplate), all...)}
		}
	}
	return [][]history.RedisStatement{a.sometimes(2, takeTemplate), all}
}

func (a programBuilder) pipelined() []history.RedisStatement {
	switch a.draw(12) {
	case 0:
		return a.script(2)
	case 1, 2:
		return a.fill(a.pick(finalTemplates...))
	case 3:
		return a.fill(a.pick("PING", "HLEN key"))
	}
	return a.command()
}

func (a programBuilder) command() []history.RedisStatement {
	if a.draw(3) == 0 {
		return a.fill(a.pick(readTemplates...))
	}
	return a.fill(a.pick(writeTemplates...))
}

// atomic returns a command for a script or transaction, plus any required follow-up commands.
func (a programBuilder) atomic() []history.RedisStatement {
	if a.draw(6) == 0 {
		return a.fill(a.pick(endlessTemplates...), a.pick(endlessProbes...), "PEXPIRE key ms", "PEXPIRE other ms")
	}
	return a.command()
}

// sometimes returns a statement built from a random template with probability 1/n, and nil otherwise.
func (a programBuilder) sometimes(n int, templates ...string) []history.RedisStatement {
	if a.draw(n) > 0 {
		return nil
	}
	return a.fill(a.pick(templates...))
}

func (a programBuilder) script(length int) []history.RedisStatement {
	var all []history.RedisStatement
	for range length {
		next, condition := a.atomic(), a.draw(5)
		next[0].IfPrevious, next[0].UnlessPrevious = condition == 0, condition == 1
		next[0].Protected = a.draw(3) == 0
		all = slices.Concat(all, next, a.sometimes(16, "SELECT 0", "SELECT 1", "HLEN key"))
	}
	return []history.RedisStatement{{Command: "EVAL", Script: append(all, a.sometimes(3, finalTemplates...)...)}}
}

func (a programBuilder) transaction(length int) [][]history.RedisStatement {
	var watch, queued []history.RedisStatement
	if a.draw(4) > 0 {
		meanwhile := a.pick("GET key", "GET key", "GET key", "PEXPIRE key ms", "SET key value XX KEEPTTL", a.pick(writeTemplates...))
		watch = a.fill(a.pick(takeTemplate, "GET key"), a.pick("WATCH key", "WATCH other key"), meanwhile)
	}
	for range length {
		queued = append(queued, a.atomic()...)
	}
	end := "EXEC"
	if a.draw(10) == 0 {
		end = "DISCARD"
	}
	return [][]history.RedisStatement{watch, slices.Concat(
		a.sometimes(4, "WATCH key", "WATCH key", "UNWATCH"), a.fill("MULTI"), queued,
		a.sometimes(12, "HLEN key"), a.sometimes(3, finalTemplates...), a.fill(end),
	)}
}
