package redis

import (
	"strconv"
	"strings"
	"time"
)

// command says how to execute one command of Redis. It has onKeys or onConn.
type command struct {
	// arity counts the words with the name, as in Redis: -n stands for n or more.
	arity int
	// onKeys may run several times, and has no effect beyond its transaction. An error undoes what it has changed.
	onKeys func(t *txn, args []string) (reply, error)
	// onConn runs once, and writes its reply.
	onConn func(c *conn, args []string)
	// writes is set if onKeys itself may change keys.
	writes bool
	// open is set if the command needs no login, and atOnce if MULTI does not queue it.
	open, atOnce bool
}

// commands has all commands by their names in lower case.
var commands map[string]*command

func init() { // scripts call commands, so the table cannot be an initial value
	commands = map[string]*command{
		"get":            {arity: 2, onKeys: get},
		"mget":           {arity: -2, onKeys: getMany},
		"getrange":       {arity: 4, onKeys: getRange},
		"strlen":         {arity: 2, onKeys: length},
		"exists":         {arity: -2, onKeys: exists},
		"type":           {arity: 2, onKeys: typeOf},
		"lockstep.token": {arity: -2, onKeys: token},

		"set":     {arity: -3, onKeys: set, writes: true},
		"setex":   {arity: 4, onKeys: setWith("ex"), writes: true},
		"psetex":  {arity: 4, onKeys: setWith("px"), writes: true},
		"getset":  {arity: 3, onKeys: getSet, writes: true},
		"mset":    {arity: -3, onKeys: setMany, writes: true},
		"setnx":   {arity: 3, onKeys: setFree, writes: true},
		"msetnx":  {arity: -3, onKeys: setFree, writes: true},
		"del":     {arity: -2, onKeys: del, writes: true},
		"unlink":  {arity: -2, onKeys: del, writes: true},
		"getdel":  {arity: 2, onKeys: getDel, writes: true},
		"delex":   {arity: -2, onKeys: delIf, writes: true},
		"delifeq": {arity: 3, onKeys: delIfEqual, writes: true},

		"ttl":       {arity: 2, onKeys: timeToLive(time.Second)},
		"pttl":      {arity: 2, onKeys: timeToLive(time.Millisecond)},
		"expire":    {arity: -3, onKeys: expire("ex"), writes: true},
		"pexpire":   {arity: -3, onKeys: expire("px"), writes: true},
		"expireat":  {arity: -3, onKeys: expire("exat"), writes: true},
		"pexpireat": {arity: -3, onKeys: expire("pxat"), writes: true},
		"persist":   {arity: 2, onKeys: persist, writes: true},
		"time":      {arity: 1, onKeys: timeOfDay},

		"eval":    {arity: -3, onKeys: eval((*conn).compile)},
		"evalsha": {arity: -3, onKeys: eval((*conn).findScript)},
		"script":  {arity: -2, onConn: replying((*conn).script)},

		"multi":   {arity: 1, onConn: replying((*conn).begin), atOnce: true},
		"exec":    {arity: 1, onConn: (*conn).exec, atOnce: true},
		"discard": {arity: 1, onConn: replying((*conn).discard), atOnce: true},
		"watch":   {arity: -2, onConn: replying((*conn).watch), atOnce: true},
		"unwatch": {arity: 1, onConn: replying((*conn).unwatch)},

		"hello":   {arity: -1, onConn: (*conn).hello, open: true},
		"auth":    {arity: -2, onConn: replying((*conn).auth), open: true},
		"quit":    {arity: -1, onConn: replying((*conn).quit), open: true, atOnce: true},
		"select":  {arity: 2, onConn: replying((*conn).choose)},
		"client":  {arity: -2, onConn: replying((*conn).client)},
		"command": {arity: -1, onConn: (*conn).describe},
		"info":    {arity: -1, onKeys: info},
		"ping":    {arity: -1, onKeys: ping},
		"echo":    {arity: 2, onKeys: ping},
		"wait":    {arity: 3, onKeys: wait},
		"post":    {arity: -1, onConn: (*conn).browser, open: true, atOnce: true},
		"host:":   {arity: -1, onConn: (*conn).browser, open: true, atOnce: true},
	}
}

// call is a command with its words. The first is its name.
type call struct {
	*command
	args []string
	// wrong is set if there is no such command. onConn then says so.
	wrong error
}

func callOf(args []string) call {
	var room [16]byte
	name := room[:copy(room[:], args[0])] // no name fills it
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			name[i] = c + 'a' - 'A'
		}
	}
	var wrong error
	switch found := commands[string(name)]; {
	case found == nil:
		wrong = errUnknown("command", args[0])
	case len(args) != found.arity && (found.arity > 0 || len(args) < -found.arity):
		wrong = errArity(args[0])
	default:
		return call{command: found, args: args}
	}
	return refusing(wrong)
}

func refusing(wrong error) call {
	return call{wrong: wrong, command: &command{onConn: func(c *conn, _ []string) { c.out.reply(failure(wrong)) }}}
}

func replying(execute func(*conn, []string) (reply, error)) func(*conn, []string) {
	return func(c *conn, args []string) { c.out.reply(either(execute(c, args))) }
}

func either(r reply, err error) reply {
	if err != nil {
		return failure(err)
	}
	return r
}

// is reports whether a word is an option, which is given in lower case.
func is(word, option string) bool { return len(word) == len(option) && strings.EqualFold(word, option) }

// number accepts only the shortest form of a number, as Redis does.
func number(word string) (int64, error) {
	n, err := strconv.ParseInt(word, 10, 64)
	if err != nil || word[0] == '+' || word != "0" && strings.TrimPrefix(word, "-")[0] == '0' {
		return 0, errInteger
	}
	return n, nil
}
