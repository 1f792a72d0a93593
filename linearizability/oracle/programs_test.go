package oracle_test

import (
	"strings"
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestReferenceModelChecksRedisPrograms(t *testing.T) {
	const acquire, inDoubt = "SET k me NX PX 1000", "-ERR the command may have taken effect"
	put := history.KeyChange{Path: "/0/k", Action: history.KeyPut, Data: "me", Hold: time.Second}
	for name, c := range map[string]struct {
		commands, replies      string
		commits, wantViolation bool
	}{
		"a shared commit":            {"GET k;" + acquire + ";LOCKSTEP.TOKEN k", "_;+OK;:1", true, false},
		"a transaction":              {"WATCH k;MULTI;" + acquire + ";EXEC", "+OK;+OK;+QUEUED;*1,+OK", true, false},
		"doubt with an effect":       {acquire, inDoubt, true, false},
		"doubt without an effect":    {acquire, inDoubt, false, false},
		"an invented OK":             {acquire, "+OK", false, true},
		"an effect despite LOADING":  {acquire, "-LOADING", true, true},
		"an effect despite TRYAGAIN": {acquire, "-TRYAGAIN the command may have taken effect", true, true},
		"another TTL":                {"SET k me PX 2000", "+OK", true, true},
		"a read from the past":       {acquire + ";GET k", "+OK;_", true, true},
		"a TTL that has grown":       {acquire + ";PTTL k", "+OK;:90000", true, true},
		"a needless abort":           {"WATCH k;MULTI;EXEC", "+OK;+OK;_", false, true},
		"a missed change":            {"WATCH k;" + acquire + ";MULTI;EXEC", "+OK;+OK;+OK;*0", true, true},
		"a read without condition":   {"MULTI;GET k2;" + acquire + ";EXEC", "+OK;+QUEUED;+QUEUED;*2,_,+OK", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			var program []history.RedisStatement
			for command := range strings.SplitSeq("PING;"+c.commands, ";") {
				program = append(program, history.RedisStatement{Command: command})
			}
			var replies []history.RedisReply
			for reply := range strings.SplitSeq("+PONG;"+c.replies, ";") {
				replies = append(replies, strings.Split(reply, ","))
			}
			p := newHistoryBuilder(t).startClient("c1")
			op := p.recordCall(history.Call{Operation: history.OpRedisProgram, Path: "/0", Program: history.ListOf(program...)})
			if c.commits {
				p.commitKeyChange(op, put)
			}
			p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Replies: history.ListOf(replies...)})
			if c.wantViolation {
				p.requireViolation(oracle.ReferenceModel, "does not explain the program")
			} else {
				p.requirePasses(oracle.ReferenceModel)
			}
		})
	}
}

// Two SETs share a log entry. The loser reads the winner's TTL later, after part of it has elapsed.
func TestReferenceModelChecksTTLAfterLostRace(t *testing.T) {
	set, pttl := history.RedisStatement{Command: "SET k me NX PX 1000"}, history.RedisStatement{Command: "PTTL k"}
	put := history.KeyChange{Path: "/0/k", Action: history.KeyPut, Data: "me", Hold: time.Second}
	for reply, valid := range map[string]bool{":900": true, ":1100": false, ":-2": false} {
		t.Run(reply, func(t *testing.T) {
			r := newHistoryBuilder(t)
			winner, loser := r.startClient("c1"), r.startClient("c2")
			won := winner.recordCall(history.Call{Operation: history.OpRedisProgram, Path: "/0", Program: history.ListOf(set)})
			lost := loser.recordCall(history.Call{Operation: history.OpRedisProgram, Path: "/0", Program: history.ListOf(set, pttl)})
			r.commit(winner.keysCommand(won, put), loser.keysCommand(lost, put))
			winner.recordReturn(won, history.Return{Outcome: history.OutcomeOK, Replies: history.ListOf(history.RedisReply{"+OK"})})
			r.advanceTime(100 * time.Millisecond)
			loser.recordReturn(lost, history.Return{
				Outcome: history.OutcomeOK, Replies: history.ListOf(history.RedisReply{"_"}, history.RedisReply{reply}),
			})
			if valid {
				r.requirePasses(oracle.ReferenceModel)
			} else {
				r.requireViolation(oracle.ReferenceModel, "does not explain the program")
			}
		})
	}
}
