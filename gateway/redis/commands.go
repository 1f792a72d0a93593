package redis

import (
	"strconv"
	"strings"
	"time"
)

// commandSpec describes a Redis command. Exactly one of txnHandler and connHandler is set.
type commandSpec struct {
	// arity is the number of arguments including the command's name, as in Redis: -n means n or more.
	arity int
	// txnHandler is the handler for a command that runs in a transaction. It may be called several
	// times, so it must have no side effects outside the transaction. If it returns an error, its
	// changes are rolled back.
	txnHandler func(t *txn, args []string) (reply, error)
	// connHandler is the handler for a command that runs outside a transaction. It is called once and must
	// write the reply.
	connHandler func(c *conn, args []string)
	// isWrite is set if txnHandler itself may change keys.
	isWrite bool
	// allowedBeforeAuth is set if the command is allowed before authentication, and bypassesMulti
	// if it runs immediately inside MULTI.
	allowedBeforeAuth, bypassesMulti bool
	// allowedWhenSubscribed is set if the command is allowed in RESP2 subscriber mode.
	allowedWhenSubscribed bool
	keyArgs               keyPositions
}

// keyPositions identifies the key arguments, in the format used by COMMAND. lastKey is -1 for the final argument.
type keyPositions struct{ firstKey, lastKey, keyStep int64 }

var keyPosFirstArg, keyPosAllArgs, keyPosPairs = keyPositions{1, 1, 1}, keyPositions{1, -1, 1}, keyPositions{1, -1, 2}

// commandTable maps lower-case names to commands.
var commandTable map[string]*commandSpec

func init() { // scripts call commands, so a plain initializer would be an initialization cycle
	commandTable = map[string]*commandSpec{
		"get":            {arity: 2, keyArgs: keyPosFirstArg, txnHandler: cmdGet},
		"mget":           {arity: -2, keyArgs: keyPosAllArgs, txnHandler: cmdMGet},
		"getrange":       {arity: 4, keyArgs: keyPosFirstArg, txnHandler: cmdGetRange},
		"strlen":         {arity: 2, keyArgs: keyPosFirstArg, txnHandler: cmdStrLen},
		"exists":         {arity: -2, keyArgs: keyPosAllArgs, txnHandler: cmdExists},
		"type":           {arity: 2, keyArgs: keyPosFirstArg, txnHandler: cmdType},
		"lockstep.token": {arity: -2, keyArgs: keyPosFirstArg, txnHandler: cmdLockstepToken},

		"set":     {arity: -3, keyArgs: keyPosFirstArg, txnHandler: cmdSet, isWrite: true},
		"setex":   {arity: 4, keyArgs: keyPosFirstArg, txnHandler: setExHandler("ex"), isWrite: true},
		"psetex":  {arity: 4, keyArgs: keyPosFirstArg, txnHandler: setExHandler("px"), isWrite: true},
		"getset":  {arity: 3, keyArgs: keyPosFirstArg, txnHandler: cmdGetSet, isWrite: true},
		"mset":    {arity: -3, keyArgs: keyPosPairs, txnHandler: cmdMSet, isWrite: true},
		"setnx":   {arity: 3, keyArgs: keyPosFirstArg, txnHandler: cmdSetNX, isWrite: true},
		"msetnx":  {arity: -3, keyArgs: keyPosPairs, txnHandler: cmdSetNX, isWrite: true},
		"del":     {arity: -2, keyArgs: keyPosAllArgs, txnHandler: cmdDel, isWrite: true},
		"unlink":  {arity: -2, keyArgs: keyPosAllArgs, txnHandler: cmdDel, isWrite: true},
		"getdel":  {arity: 2, keyArgs: keyPosFirstArg, txnHandler: cmdGetDel, isWrite: true},
		"delex":   {arity: -2, keyArgs: keyPosFirstArg, txnHandler: cmdDelEx, isWrite: true},
		"delifeq": {arity: 3, keyArgs: keyPosFirstArg, txnHandler: cmdDelIfEq, isWrite: true},

		"incr":   {arity: 2, keyArgs: keyPosFirstArg, txnHandler: incrHandler(+1), isWrite: true},
		"incrby": {arity: 3, keyArgs: keyPosFirstArg, txnHandler: incrHandler(+1), isWrite: true},
		"decr":   {arity: 2, keyArgs: keyPosFirstArg, txnHandler: incrHandler(-1), isWrite: true},
		"decrby": {arity: 3, keyArgs: keyPosFirstArg, txnHandler: incrHandler(-1), isWrite: true},

		"scan":   {arity: -2, connHandler: asConnHandler((*conn).cmdScan)},
		"keys":   {arity: 2, connHandler: asConnHandler((*conn).cmdKeys)},
		"dbsize": {arity: 1, connHandler: asConnHandler((*conn).cmdDBSize)},

		"ttl":       {arity: 2, keyArgs: keyPosFirstArg, txnHandler: ttlHandler(time.Second)},
		"pttl":      {arity: 2, keyArgs: keyPosFirstArg, txnHandler: ttlHandler(time.Millisecond)},
		"expire":    {arity: -3, keyArgs: keyPosFirstArg, txnHandler: expireHandler("ex"), isWrite: true},
		"pexpire":   {arity: -3, keyArgs: keyPosFirstArg, txnHandler: expireHandler("px"), isWrite: true},
		"expireat":  {arity: -3, keyArgs: keyPosFirstArg, txnHandler: expireHandler("exat"), isWrite: true},
		"pexpireat": {arity: -3, keyArgs: keyPosFirstArg, txnHandler: expireHandler("pxat"), isWrite: true},
		"persist":   {arity: 2, keyArgs: keyPosFirstArg, txnHandler: cmdPersist, isWrite: true},
		"time":      {arity: 1, txnHandler: cmdTime},

		"eval":    {arity: -3, txnHandler: evalHandler((*conn).compileScript)},
		"evalsha": {arity: -3, txnHandler: evalHandler((*conn).findScript)},
		"script":  {arity: -2, connHandler: asConnHandler((*conn).cmdScript)},

		"multi":   {arity: 1, connHandler: asConnHandler((*conn).cmdMulti), bypassesMulti: true},
		"exec":    {arity: 1, connHandler: (*conn).cmdExec, bypassesMulti: true},
		"discard": {arity: 1, connHandler: asConnHandler((*conn).cmdDiscard), bypassesMulti: true},
		"watch":   {arity: -2, keyArgs: keyPosAllArgs, connHandler: asConnHandler((*conn).cmdWatch), bypassesMulti: true},
		"unwatch": {arity: 1, connHandler: asConnHandler((*conn).cmdUnwatch)},

		"sentinel":     {arity: -2, connHandler: (*conn).cmdSentinel},
		"role":         {arity: 1, connHandler: asConnHandler((*conn).cmdRole)},
		"subscribe":    {arity: -2, connHandler: subscribeHandler(subscriptionKindChannel), allowedWhenSubscribed: true},
		"psubscribe":   {arity: -2, connHandler: subscribeHandler(subscriptionKindPattern), allowedWhenSubscribed: true},
		"unsubscribe":  {arity: -1, connHandler: unsubscribeHandler(subscriptionKindChannel), allowedWhenSubscribed: true},
		"punsubscribe": {arity: -1, connHandler: unsubscribeHandler(subscriptionKindPattern), allowedWhenSubscribed: true},

		"hello": {arity: -1, connHandler: (*conn).cmdHello, allowedBeforeAuth: true},
		"auth":  {arity: -2, connHandler: asConnHandler((*conn).cmdAuth), allowedBeforeAuth: true},
		"quit": {
			arity: -1, connHandler: asConnHandler((*conn).cmdQuit), allowedBeforeAuth: true, bypassesMulti: true, allowedWhenSubscribed: true,
		},
		"select":  {arity: 2, connHandler: asConnHandler((*conn).cmdSelect)},
		"client":  {arity: -2, connHandler: asConnHandler((*conn).cmdClient)},
		"command": {arity: -1, connHandler: asConnHandler((*conn).cmdCommand)},
		"info":    {arity: -1, txnHandler: cmdInfo},
		"ping":    {arity: -1, txnHandler: cmdPing},
		"echo":    {arity: 2, txnHandler: cmdPing},
		"wait":    {arity: 3, txnHandler: cmdWait},
		"post":    {arity: -1, connHandler: (*conn).rejectHTTP, allowedBeforeAuth: true, bypassesMulti: true},
		"host:":   {arity: -1, connHandler: (*conn).rejectHTTP, allowedBeforeAuth: true, bypassesMulti: true},
	}
}

// commandCall is a command with its arguments. args[0] is the command's name.
type commandCall struct {
	*commandSpec
	args []string
	// parseErr is the error for an unknown command or a wrong number of arguments. connHandler then
	// replies with it.
	parseErr error
}

// lookUpCommand looks up a command and checks its arity. args must not be empty.
func lookUpCommand(args []string) commandCall {
	var buf [16]byte
	name := buf[:copy(buf[:], args[0])] // buf is longer than any valid command name
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			name[i] = c + 'a' - 'A'
		}
	}
	var parseErr error
	switch found := commandTable[string(name)]; {
	case found == nil:
		parseErr = errUnknownCommand(args[0])
	case len(args) != found.arity && (found.arity > 0 || len(args) < -found.arity):
		parseErr = errWrongArgCount(args[0])
	default:
		return commandCall{commandSpec: found, args: args}
	}
	rejected := newInvalidCall(parseErr)
	rejected.args = args[:1]
	return rejected
}

func newInvalidCall(parseErr error) commandCall {
	return commandCall{parseErr: parseErr, commandSpec: &commandSpec{connHandler: func(c *conn, _ []string) {
		c.writer.writeReply(errorReply(parseErr))
	}}}
}

func asConnHandler(execute func(*conn, []string) (reply, error)) func(*conn, []string) {
	return func(c *conn, args []string) { c.sendReplies([]reply{replyOrError(execute(c, args))}) }
}

func replyOrError(r reply, err error) reply {
	if err != nil {
		return errorReply(err)
	}
	return r
}

func equalFold(word, option string) bool {
	return len(word) == len(option) && strings.EqualFold(word, option)
}

// parseInt parses an integer. Like Redis, it rejects a plus sign and leading zeros.
func parseInt(word string) (int64, error) {
	n, err := strconv.ParseInt(word, 10, 64)
	if err != nil || word[0] == '+' || word != "0" && strings.TrimPrefix(word, "-")[0] == '0' {
		return 0, errNotInteger
	}
	return n, nil
}
