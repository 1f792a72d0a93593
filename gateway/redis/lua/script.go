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
	mainFunction *compiledFunction
	sha1Digest   string
	isReadOnly   bool
}

// Compile compiles a script, in time and memory proportional to its length. A syntax error includes the line number.
func Compile(source string) (*Script, error) {
	if len(source) > MaxSourceBytes {
		return nil, fmt.Errorf("the script is longer than %d bytes; see docs/reference/redis-commands.md", MaxSourceBytes)
	}
	s := &Script{sha1Digest: sha1Hex(source)}
	p := &parser{lexer: lexer{unreadSource: source, line: 1}, visibleLocals: map[string]*localVariable{}}
	if err, failed := recoverLuaPanic(func() { s.isReadOnly, s.mainFunction = p.parseShebang(), p.parseChunk() }).(syntaxError); failed {
		return nil, err
	}
	return s, nil
}

// IsReadOnly reports whether the script's first line has the no-writes flag. The Host must enforce it.
func (s *Script) IsReadOnly() bool { return s.isReadOnly }

// AbortError is returned by Run if a script raises an error or exceeds a limit.
type AbortError struct {
	// ErrorClass is 0 unless the script raised an error reply from the Host.
	ErrorClass ErrorClass
	message    string
}

func (e *AbortError) Error() string { return e.message }

var vmPool = sync.Pool{New: func() any { return new(vm) }}

// Run executes the script and returns its reply and its cost. It is safe for concurrent use. The result depends only on keys,
// args and the host's replies.
//
// An error means that the script was aborted. Its message is one line for the client, starting with the Redis error code. A
// script that returns an error table was not aborted: its reply has KindError.
func (s *Script) Run(host Host, profile LimitProfile, keys, args []string) (reply Reply, used ResourceUsage, err error) {
	m := vmPool.Get().(*vm)
	m.host, m.LimitProfile = host, profile
	m.line = 1
	failure := recoverLuaPanic(func() {
		m.keysTable, m.argvTable = m.newStringArray(keys), m.newStringArray(args)
		s.mainFunction.run(m, nil /* upvalues */, nil /* args */)
		reply = m.valueToReply(valueAtOrNil(m.stack, 0), 1 /* depth */)
	})
	if _, atLimit := failure.(limitExceededPanic); atLimit && profile == LightLimits {
		err = ErrLightLimitExceeded
	} else if failure != nil {
		abort := &AbortError{
			message: fmt.Sprintf("%s script: %s, on @user_script:%d.", toSingleLine(formatScriptFailure(failure)), s.sha1Digest, m.line),
		}
		if t, ok := failure.(thrownError); ok && t.value.isTable() {
			abort.ErrorClass = t.value.obj.errorClass
		}
		err = abort
	}
	used = ResourceUsage{Steps: min(m.stepsUsed, maxSteps-profile.stepLimitReduction), Bytes: min(m.bytesUsed, maxMemoryBytes)}
	m.reset()
	vmPool.Put(m)
	return reply, used, err
}

func (m *vm) newStringArray(items []string) value {
	t := m.newObject("table")
	m.chargeMemory(len(items) * bytesPerValue)
	t.arrayPart = slices.Grow(t.arrayPart, len(items))
	for _, item := range items {
		t.arrayPart = append(t.arrayPart, stringValue(item))
	}
	return value{obj: t}
}

func formatScriptFailure(failure any) string {
	t, ok := failure.(thrownError)
	if !ok {
		return fmt.Sprintf("ERR the script %s; see docs/reference/redis-commands.md.", failure)
	}
	var m vm // use a new vm, since the script may have reached its step limit
	if !t.value.isTable() {
		return "ERR " + m.toDisplayString(t.value)
	}
	if message, ok := m.toString(t.value.obj.get(&m, stringValue("err"))); ok {
		return message
	}
	return "ERR unknown error"
}

var lineBreakReplacer = strings.NewReplacer("\r", " ", "\n", " ")

// toSingleLine sanitizes s so that a script cannot forge replies. Like Redis, it truncates at the first NUL byte.
func toSingleLine(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return lineBreakReplacer.Replace(s)
}

func sha1Hex(s string) string {
	sum := sha1.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}
