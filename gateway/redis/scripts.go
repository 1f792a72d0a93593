package redis

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/gateway/redis/lua"
	"lockstep/nodes/serve"
)

// workOfSource is about how long a byte of a script takes to compile.
const workOfSource = 100 * time.Nanosecond

var errNotInScript = errors.New("ERR This Redis command is not allowed from script")

type script struct {
	*lua.Script
	// heavy is set once a run has taken long. The next ones then wait for the principal's share before they begin.
	heavy atomic.Bool
}

// eval returns EVAL or EVALSHA.
func eval(find func(*conn, string) (*script, error)) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		keys, err := number(args[2])
		switch {
		case t.inScript:
			return null, errNotInScript
		case err != nil:
			return null, err
		case keys < 0:
			return null, errors.New("ERR Number of keys can't be negative")
		case keys > int64(len(args)-3):
			return null, errors.New("ERR Number of keys can't be greater than number of args")
		case t.steps > manySteps:
			t.tooLarge = errManySteps
			return null, errManySteps
		}
		s, err := find(t.conn, args[1])
		if err != nil {
			return null, err
		}
		return t.interpret(s, args[3:3+keys], args[3+keys:])
	}
}

func (t *txn) interpret(s *script, keys, args []string) (reply, error) {
	c, db := t.conn, t.db
	if s.heavy.Load() {
		c.login.own.Worked(c.server.running, 0)
	}
	t.inScript = true
	before := c.work
	r, steps, err := s.Run(t, keys, args)
	t.inScript, t.db, t.steps = false, db, t.steps+steps
	if c.work += workOfStep * time.Duration(steps); c.work-before > workAtOnce {
		s.heavy.Store(true)
	}
	c.pay(0)
	return r, err
}

// compile returns the script with a text. Other nodes can then find it by its name.
func (c *conn) compile(text string) (*script, error) {
	if s, found := c.server.scripts.Get(c.principal(), serve.ScriptName([]byte(text))); found {
		return s, nil
	}
	return c.load(text)
}

func (c *conn) load(text string) (*script, error) {
	s, err := c.keepScript([]byte(text))
	if err == nil {
		_, _ = c.shareScript(&lockstepv1.ShareScript{Text: []byte(text)}) // without it, another node answers NOSCRIPT, which clients expect
	}
	return s, err
}

func (c *conn) keepScript(text []byte) (*script, error) {
	c.pay(workOfSource * time.Duration(min(len(text), lua.MaxSource)))
	compiled, err := lua.Compile(string(text))
	if err != nil {
		return nil, fmt.Errorf("ERR Error compiling script: %w", err)
	}
	s := &script{Script: compiled}
	c.server.scripts.Put(c.principal(), serve.ScriptName(text), s, len(text))
	return s, nil
}

// findScript returns the script with a name, which another node may have got.
func (c *conn) findScript(name string) (*script, error) {
	name = strings.ToLower(name)
	if s, found := c.server.scripts.Get(c.principal(), name); found {
		return s, nil
	}
	if len(name) != len(serve.ScriptName(nil)) || strings.Trim(name, "0123456789abcdef") != "" {
		return nil, errNoScript
	}
	text, err := c.shareScript(&lockstepv1.ShareScript{Sha1: name})
	switch {
	case err != nil:
		return nil, err
	case len(text) == 0:
		return nil, errNoScript
	}
	return c.keepScript(text)
}

func (c *conn) shareScript(m *lockstepv1.ShareScript) (text []byte, err error) {
	f := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ShareScript{ShareScript: m}}
	answer, err := c.ask(f, false /* changes */, c.server.clocks.Mono.Now().Add(patience))
	return answer.GetScript().GetText(), err
}

// script is SCRIPT LOAD, EXISTS, FLUSH and KILL.
func (c *conn) script(args []string) (reply, error) {
	switch {
	case is(args[1], "load") && len(args) == 3:
		_, err := c.load(args[2])
		return bulk(serve.ScriptName([]byte(args[2]))), err
	case is(args[1], "exists") && len(args) > 2:
		var known []reply
		for _, name := range args[2:] {
			_, err := c.findScript(name)
			known = append(known, truth(err == nil))
		}
		return array(known...), nil
	case is(args[1], "flush"):
		c.server.scripts.Forget(c.principal())
		_, err := c.shareScript(&lockstepv1.ShareScript{Forget: true})
		return ok, err
	case is(args[1], "kill"):
		return null, errors.New("NOTBUSY scripts end by themselves within milliseconds")
	case is(args[1], "load"), is(args[1], "exists"):
		return null, errArity("script|" + args[1])
	}
	return null, errUnknown("subcommand", args[1])
}
