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
	// Call gets at least one string. It may keep the strings, but not the slice. Run passes its panics on.
	// The steps count towards the bound of the run.
	Call(args []string) (reply Reply, steps int)
}

// A Script is compiled source. It never changes.
type Script struct {
	main     *function
	digest   string
	noWrites bool
}

// Compile takes time and memory in proportion to the source. The error for wrong syntax has the line.
func Compile(source string) (*Script, error) {
	if len(source) > MaxSource {
		return nil, fmt.Errorf("the script is longer than %d bytes; see docs/redis.md", MaxSource)
	}
	s := &Script{digest: sha1Hex(source)}
	p := &parser{lexer: lexer{rest: source, line: 1}, visible: map[string]*variable{}}
	if err, failed := try(func() { s.noWrites, s.main = p.shebang(), p.chunk() }).(syntaxError); failed {
		return nil, err
	}
	return s, nil
}

// NoWrites reports whether the first line has the flag no-writes. It is for the host to refuse the commands that write.
func (s *Script) NoWrites() bool { return s.noWrites }

var machines = sync.Pool{New: func() any { return new(machine) }}

// Run executes the script, and tells what that has cost. Several goroutines may call it at once.
// The result depends only on keys, args and the replies of the host.
//
// An error means that the script was aborted. Its text is one line for the client, which begins with the code.
// A script that returns an error table was not aborted: its reply is of the kind Error.
func (s *Script) Run(host Host, class Class, keys, args []string) (reply Reply, used Usage, err error) {
	m := machines.Get().(*machine)
	m.host, m.Class, m.line = host, class, 1
	failure := try(func() {
		m.keys, m.argv = m.stringList(keys), m.stringList(args)
		s.main.run(m, nil /* upvalues */, nil /* args */)
		reply = m.toReply(nth(m.stack, 0), 1 /* depth */)
	})
	if _, atBound := failure.(exceeded); atBound && class == Light {
		err = ErrHeavy
	} else if failure != nil {
		//nolint:revive,staticcheck // Redis ends this text with a full stop.
		err = fmt.Errorf("%s script: %s, on @user_script:%d.", oneLine(describe(failure)), s.digest, m.line)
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
		return fmt.Sprintf("ERR the script %s; see docs/redis.md.", failure)
	}
	var m machine // that of the run may have no steps left
	if !t.value.isTable() {
		return "ERR " + m.display(t.value)
	}
	if message, ok := m.toString(t.value.obj.get(&m, text("err"))); ok {
		return message
	}
	return "ERR unknown error"
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// oneLine keeps a script from forging replies. Like Redis, it ends the text at a zero byte.
func oneLine(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return lineBreaks.Replace(s)
}

func sha1Hex(s string) string {
	sum := sha1.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}
