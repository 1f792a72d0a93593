package redismodel

import (
	"path"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// Conn is the per-connection state. It is safe to copy.
type Conn struct {
	// DB is the path of the selected database.
	DB string
	// multi is set between MULTI and EXEC. aborted is set if the EXEC must fail.
	multi, aborted bool
	queued         []history.RedisStatement
	watched        []watch
}

// watch is the key state observed by WATCH. If blind is set, the state is unknown.
type watch struct {
	path  string
	state history.KeyState
	blind bool
}

// Paths returns the lock paths that a program may access when it starts in database db.
func Paths(db string, program []history.RedisStatement) (paths []string) {
	for _, s := range program {
		db = selected(db, s)
		paths = append(paths, Paths(db, s.Script)...)
		for word := range strings.FieldsSeq(s.Command) {
			if word[0] == 'k' {
				paths = append(paths, db+"/"+word)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// selected returns the database that is selected after s runs.
func selected(db string, s history.RedisStatement) string {
	if number, selects := strings.CutPrefix(s.Command, "SELECT "); selects {
		return path.Dir(db) + "/" + number
	}
	return db
}

// Execute runs a client command.
func (c *Conn) Execute(ks *Keys, s history.RedisStatement) Reply {
	defer ks.endCommand()
	words := strings.Fields(s.Command)
	if words[0] == "WATCH" || words[0] == "EXEC" { // both commands require earlier changes to be committed
		ks.impossible = !ks.Amount(nil)
	}
	switch {
	case words[0] == "EXEC":
		defer c.reset()
		return c.exec(ks)
	case words[0] == "DISCARD", words[0] == "UNWATCH":
		c.reset()
	case words[0] == "MULTI":
		c.multi = true
	case words[0] == "WATCH":
		for _, path := range Paths(c.DB, []history.RedisStatement{s}) {
			c.watch(watch{path: path, state: ks.key(path).was})
		}
	case c.multi && commands[words[0]] == nil:
		c.aborted = true
		return failure
	case c.multi:
		c.queued = append(slices.Clip(c.queued), s)
		return text("+QUEUED")
	case words[0] == "SCRIPT":
		return Reply{{prefix: "$"}}
	case s.Script != nil:
		return ks.atomically(func() Reply { return ks.script(c.DB, s.Script) })
	default:
		return ks.command(c.DB, s)
	}
	return ok
}

// Reject updates the connection state for a command that the node rejected.
func (c *Conn) Reject(s history.RedisStatement) {
	if s.Command == "EXEC" {
		c.reset()
	} else if c.multi || strings.HasPrefix(s.Command, "WATCH") {
		c.aborted = true
	}
}

// Skip updates the connection state for a command that changed no keys and whose reply is unknown.
func (c *Conn) Skip(s history.RedisStatement) {
	known := len(c.watched)
	c.Execute(At(new(Moment)), s)
	for i := known; i < len(c.watched); i++ {
		c.watched[i].blind = true
	}
}

func (c *Conn) reset() { *c = Conn{DB: c.DB} }

func (c *Conn) watch(next watch) {
	if !slices.ContainsFunc(c.watched, func(w watch) bool { return w.path == next.path }) {
		c.watched = append(slices.Clip(c.watched), next)
	}
}

func (c *Conn) exec(ks *Keys) Reply {
	if c.aborted || !c.multi {
		return failure
	}
	for _, w := range c.watched {
		k := ks.key(w.path)
		k.compared = true
		if k.was != w.state && !w.blind {
			return null
		}
	}
	var replies []Reply
	for _, s := range c.queued {
		replies = append(replies, ks.command(c.DB, s))
	}
	return array(replies)
}

func (ks *Keys) script(db string, script []history.RedisStatement) Reply {
	var replies []Reply
	last := null
	for _, s := range script {
		if no := slices.Equal(last, null) || slices.Equal(last, integer(0)); s.IfPrevious && no || s.UnlessPrevious && !no {
			continue
		}
		db = selected(db, s)
		last = ks.command(db, s)
		if last.failed() && !s.Protected {
			return failure
		}
		replies = append(replies, last)
	}
	return array(replies)
}
