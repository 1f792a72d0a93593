package oracle_test

import (
	"strings"
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestWitnessChecksPrograms(t *testing.T) {
	const take, doubt = "SET k me NX PX 1000", "-TRYAGAIN the command may have taken effect"
	put := history.KeyChange{Path: "/0/k", Action: history.KeyPut, Data: "me", Hold: time.Second}
	for name, c := range map[string]struct {
		commands, replies string
		commits, wrong    bool
	}{
		"a shared commit":           {"GET k;" + take + ";LOCKSTEP.TOKEN k", "_;+OK;:1", true, false},
		"a transaction":             {"WATCH k;MULTI;" + take + ";EXEC", "+OK;+OK;+QUEUED;*1,+OK", true, false},
		"doubt with an effect":      {take, doubt, true, false},
		"doubt without an effect":   {take, doubt, false, false},
		"an invented OK":            {take, "+OK", false, true},
		"an effect despite LOADING": {take, "-LOADING", true, true},
		"another TTL":               {"SET k me PX 2000", "+OK", true, true},
		"a read from the past":      {take + ";GET k", "+OK;_", true, true},
		"a TTL that has grown":      {take + ";PTTL k", "+OK;:90000", true, true},
		"a needless abort":          {"WATCH k;MULTI;EXEC", "+OK;+OK;_", false, true},
		"a missed change":           {"WATCH k;" + take + ";MULTI;EXEC", "+OK;+OK;+OK;*0", true, true},
		"a read without condition":  {"MULTI;GET k2;" + take + ";EXEC", "+OK;+QUEUED;+QUEUED;*2,_,+OK", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			var program []history.Statement
			for command := range strings.SplitSeq("PING;"+c.commands, ";") {
				program = append(program, history.Statement{Command: command})
			}
			var replies []history.Reply
			for reply := range strings.SplitSeq("+PONG;"+c.replies, ";") {
				replies = append(replies, strings.Split(reply, ","))
			}
			p := newRun(t).join("c1")
			op := p.call(history.Call{Operation: history.OpProgram, Path: "/0", Program: history.ListOf(program...)})
			if c.commits {
				p.commitKeys(op, put)
			}
			p.returned(op, history.Return{Outcome: history.OutcomeOK, Replies: history.ListOf(replies...)})
			if c.wrong {
				p.breaks(oracle.Witness, "does not explain the program")
			} else {
				p.keeps(oracle.Witness)
			}
		})
	}
}

// Two SETs share a log entry. The loser reads the winner's TTL later, after part of it has elapsed.
func TestWitnessChecksTTLAfterLostRace(t *testing.T) {
	set, pttl := history.Statement{Command: "SET k me NX PX 1000"}, history.Statement{Command: "PTTL k"}
	put := history.KeyChange{Path: "/0/k", Action: history.KeyPut, Data: "me", Hold: time.Second}
	for reply, valid := range map[string]bool{":900": true, ":1100": false, ":-2": false} {
		t.Run(reply, func(t *testing.T) {
			r := newRun(t)
			winner, loser := r.join("c1"), r.join("c2")
			won := winner.call(history.Call{Operation: history.OpProgram, Path: "/0", Program: history.ListOf(set)})
			lost := loser.call(history.Call{Operation: history.OpProgram, Path: "/0", Program: history.ListOf(set, pttl)})
			r.commit(winner.keysCommand(won, put), loser.keysCommand(lost, put))
			winner.returned(won, history.Return{Outcome: history.OutcomeOK, Replies: history.ListOf(history.Reply{"+OK"})})
			r.pass(100 * time.Millisecond)
			loser.returned(lost, history.Return{Outcome: history.OutcomeOK, Replies: history.ListOf(history.Reply{"_"}, history.Reply{reply})})
			if valid {
				r.keeps(oracle.Witness)
			} else {
				r.breaks(oracle.Witness, "does not explain the program")
			}
		})
	}
}
