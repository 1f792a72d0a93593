package redis

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/tidwall/redcon"
)

const (
	// maxArguments bounds the words of a command.
	maxArguments = 1024
	// maxInline bounds the spaces of an inline command times its length, because redcon allocates the rest of the line for each word.
	maxInline = 64 << 10
)

// parse returns the first command, if that is complete.
func (c *conn) parse(in []byte) (args []string, rest []byte, complete bool, err error) {
	if len(in) == 0 {
		return nil, in, false, nil
	}
	if err := c.screen(in); err != nil {
		return nil, in, false, err
	}
	complete, words, rest, err := nextCommand(in, c.words[:])
	defer clear(c.words[:])
	if !complete || err != nil {
		return nil, in, false, err
	}
	var all strings.Builder // one allocation for all arguments
	size := 0
	for _, word := range words {
		size += len(word)
	}
	all.Grow(size)
	args = make([]string, len(words))
	for i, word := range words {
		all.Write(word)
		args[i] = all.String()[all.Len()-len(word):]
	}
	return args, rest, true, nil
}

// screen refuses the first command if redcon would take much memory for it, or read it in the protocol of Tile38.
func (c *conn) screen(in []byte) error {
	words := 0
	switch in[0] {
	case '$':
		return errMalformed
	case '*':
		for i := 1; i < len(in) && in[i] != '\r'; i++ {
			if in[i] < '0' || in[i] > '9' { // for redcon, a negative number can overflow
				return errMalformed
			}
			words = 10*words + int(in[i]-'0')
			if words > maxArguments {
				return fmt.Errorf("ERR Protocol error: a command has more than %d arguments: %s", maxArguments, onlyLocks)
			}
		}
	default:
		line := in[:bytes.IndexByte(in, '\n')+1]
		words = bytes.Count(line, []byte{' '})
		if words > 0 && len(line) > maxInline/words {
			return errLongInline
		}
		c.work += workOfByte * time.Duration(words*len(line))
	}
	c.work += workOfCommand + workOfWord*time.Duration(words)
	return nil
}

// nextCommand survives lengths that are negative or overflow, at which redcon 1.6 panics.
func nextCommand(in []byte, room [][]byte) (complete bool, words [][]byte, rest []byte, err error) {
	defer func() {
		if recover() != nil {
			err = errMalformed
		}
	}()
	complete, words, _, rest, err = redcon.ReadNextCommand(in, room)
	if err != nil {
		err = fmt.Errorf("ERR %w", err)
	}
	return complete, words, rest, err
}
