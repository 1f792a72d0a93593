package lua

import (
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// A Host executes the commands of redis.call and redis.pcall.
type Host interface {
	// Call executes a command. args is never empty. Call may retain the strings, but not the slice. The returned steps count toward
	// the run's limit. A panic in Call propagates through Run.
	Call(args []string) (reply Reply, steps int)
}

// A Script is a compiled script. It is immutable.
type Script struct {
	main     *function
	digest   string
	noWrites bool
}

// Compile compiles a script, in time and memory proportional to its length. A syntax error includes the line number.
func Compile(source string) (*Script, error) {
	if len(source) > MaxSource {
		return nil, fmt.Errorf("the script is longer than %d bytes; see docs/reference/redis-commands.md", MaxSource)
	}
	s := &Script{digest: sha1Hex(source)}
	p := &parser{lexer: lexer{rest: source, line: 1}, visible: map[string]*variable{}}
	if err, failed := try(func() { s.noWrites, s.main = p.shebang(), p.chunk() }).(syntaxError); failed {
		return nil, err
	}
	return s, nil
}

// NoWrites reports whether the script's first line has the no-writes flag. The Host must enforce it.
func (s *Script) NoWrites() bool { return s.noWrites }

// AbortError is returned by Run if a script raises an error or exceeds a limit.
type AbortError struct {
	// ErrorClass is 0 unless the script raised an error reply from the Host.
	ErrorClass ErrorClass
	message    string
}

func (e *AbortError) Error() string { return e.message }

var machines = sync.Pool{New: func() any { return new(machine) }}

// Run executes the script and returns its reply and its cost. It is safe for concurrent use. The result depends only on keys,
// args and the host's replies.
//
// An error means that the script was aborted. Its message is one line for the client, starting with the Redis error code. A
// script that returns an error table was not aborted: its reply has the kind Error.
func (s *Script) Run(host Host, class Class, keys, args []string) (reply Reply, used Usage, err error) {
	m := machines.Get().(*machine)
	m.host, m.Class = host, class
	m.line = 1
	failure := try(func() {
		m.keys, m.argv = m.stringList(keys), m.stringList(args)
		s.main.run(m, nil /* upvalues */, nil /* args */)
		reply = m.toReply(nth(m.stack, 0), 1 /* depth */)
	})
	if _, atBound := failure.(exceeded); atBound && class == Light {
		err = ErrHeavy
	} else if failure != nil {
		abort := &AbortError{message: fmt.Sprintf("%s script: %s, on @user_script:%d.", oneLine(describe(failure)), s.digest, m.line)}
		if t, ok := failure.(thrown); ok && t.value.isTable() {
			abort.ErrorClass = t.value.obj.errorClass
		}
		err = abort
	}
	used = Usage{Steps: min(m.steps, maxSteps-class.fewerSteps), Bytes: min(m.memory, maxMemory)}
	m.reset()
	machines.Put(m)
	return reply, used, err
}

func (m *machine) stringList(items []string) value {
	t := m.newObject("table")
	m.allocate(len(items) * valueBytes)
	t.list = slices.Grow(t.list, len(items))
	for _, item := range items {
		t.list = append(t.list, text(item))
	}
	return value{obj: t}
}

func describe(failure any) string {
	t, ok := failure.(thrown)
	if !ok {
		return fmt.Sprintf("ERR the script %s; see docs/reference/redis-commands.md.", failure)
	}
	var m machine // use a new machine, since the script may have reached its step limit
	if !t.value.isTable() {
		return "ERR " + m.display(t.value)
	}
	if message, ok := m.toString(t.value.obj.get(&m, text("err"))); ok {
		return message
	}
	return "ERR unknown error"
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// oneLine sanitizes s so that a script cannot forge replies. Like Redis, it truncates at the first NUL byte.
func oneLine(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return lineBreaks.Replace(s)
}

func sha1Hex(s string) string {
	sum := sha1.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}
