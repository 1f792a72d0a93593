package redismodel

import (
	"path"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// Conn is the per-connection state. It is safe to copy.
type Conn struct {
	// DBPath is the path of the selected database.
	DBPath string
	// inMulti is set between MULTI and EXEC. txAborted is set if the EXEC must fail.
	inMulti, txAborted bool
	queuedCommands     []history.RedisStatement
	watchedKeys        []watchedKey
}

type watchedKey struct {
	path           string
	state          history.KeyState
	isStateUnknown bool
}

// AccessedPaths returns the lock paths that a program may access when it starts in database db.
func AccessedPaths(db string, program []history.RedisStatement) (paths []string) {
	for _, s := range program {
		db = selectedDBAfter(db, s)
		paths = append(paths, AccessedPaths(db, s.Script)...)
		for word := range strings.FieldsSeq(s.Command) {
			if word[0] == 'k' {
				paths = append(paths, db+"/"+word)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func selectedDBAfter(db string, s history.RedisStatement) string {
	if number, isSelect := strings.CutPrefix(s.Command, "SELECT "); isSelect {
		return path.Dir(db) + "/" + number
	}
	return db
}

// Execute runs a client command.
func (c *Conn) Execute(changes *ChangeSet, s history.RedisStatement) ReplyPattern {
	defer changes.endCommand()
	words := strings.Fields(s.Command)
	if words[0] == "WATCH" || words[0] == "EXEC" { // both commands require earlier changes to be committed
		changes.isInfeasible = !changes.NetEffectEquals(nil)
	}
	switch {
	case words[0] == "EXEC":
		defer c.resetTransaction()
		return c.execTransaction(changes)
	case words[0] == "DISCARD", words[0] == "UNWATCH":
		c.resetTransaction()
	case words[0] == "MULTI":
		c.inMulti = true
	case words[0] == "WATCH":
		for _, path := range AccessedPaths(c.DBPath, []history.RedisStatement{s}) {
			c.addWatch(watchedKey{path: path, state: changes.loadKey(path).initialState})
		}
	case c.inMulti && commandHandlers[words[0]] == nil:
		c.txAborted = true
		return errorReply
	case c.inMulti:
		c.queuedCommands = append(slices.Clip(c.queuedCommands), s)
		return textReply("+QUEUED")
	case words[0] == "SCRIPT":
		return ReplyPattern{{prefix: "$"}}
	case s.Script != nil:
		return changes.runAtomically(func() ReplyPattern { return changes.runScript(c.DBPath, s.Script) })
	default:
		return changes.runCommand(c.DBPath, s)
	}
	return okReply
}

// ApplyRejected updates the connection state for a command that the node rejected.
func (c *Conn) ApplyRejected(s history.RedisStatement) {
	if s.Command == "EXEC" {
		c.resetTransaction()
	} else if c.inMulti || strings.HasPrefix(s.Command, "WATCH") {
		c.txAborted = true
	}
}

// ApplyWithoutReply updates the connection state for a command that changed no keys and whose reply is unknown.
func (c *Conn) ApplyWithoutReply(s history.RedisStatement) {
	oldCount := len(c.watchedKeys)
	c.Execute(NewChangeSet(new(LinearizationPoint)), s)
	for i := oldCount; i < len(c.watchedKeys); i++ {
		c.watchedKeys[i].isStateUnknown = true
	}
}

func (c *Conn) resetTransaction() { *c = Conn{DBPath: c.DBPath} }

func (c *Conn) addWatch(next watchedKey) {
	if !slices.ContainsFunc(c.watchedKeys, func(w watchedKey) bool { return w.path == next.path }) {
		c.watchedKeys = append(slices.Clip(c.watchedKeys), next)
	}
}

func (c *Conn) execTransaction(changes *ChangeSet) ReplyPattern {
	if c.txAborted || !c.inMulti {
		return errorReply
	}
	for _, w := range c.watchedKeys {
		k := changes.loadKey(w.path)
		k.wasValueRead = true
		if k.initialState != w.state && !w.isStateUnknown {
			return nullReply
		}
	}
	var replies []ReplyPattern
	for _, s := range c.queuedCommands {
		replies = append(replies, changes.runCommand(c.DBPath, s))
	}
	return arrayReply(replies)
}

func (cs *ChangeSet) runScript(db string, script []history.RedisStatement) ReplyPattern {
	var replies []ReplyPattern
	last := nullReply
	for _, s := range script {
		if isFalsy := slices.Equal(last, nullReply) || slices.Equal(last, integerReply(0)); s.IfPrevious && isFalsy ||
			s.UnlessPrevious && !isFalsy {
			continue
		}
		db = selectedDBAfter(db, s)
		last = cs.runCommand(db, s)
		if last.isError() && !s.Protected {
			return errorReply
		}
		replies = append(replies, last)
	}
	return arrayReply(replies)
}
