package redis

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/tidwall/redcon"
)

const (
	maxArguments = 1024
	// maxInlineParseCost limits the product of an inline command's length and its number of spaces. This bounds
	// memory use, because redcon allocates a buffer for the rest of the line for each argument.
	maxInlineParseCost = 64 << 10
)

// parseCommand returns the first command, if it is complete.
func (c *conn) parseCommand(in []byte) (args []string, rest []byte, complete bool, err error) {
	if len(in) == 0 {
		return nil, in, false, nil
	}
	if err := c.checkCommandHeader(in); err != nil {
		return nil, in, false, err
	}
	complete, words, rest, err := readNextCommand(in, c.argBuf[:])
	defer clear(c.argBuf[:])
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

// checkCommandHeader rejects the first command if redcon would allocate too much for it, or would
// parse it as Tile38, another protocol that it supports.
func (c *conn) checkCommandHeader(in []byte) error {
	words := 0
	switch in[0] {
	case '$':
		return errInvalidLength
	case '*':
		for i := 1; i < len(in) && in[i] != '\r'; i++ {
			if in[i] < '0' || in[i] > '9' { // reject negative counts, which can overflow in redcon
				return errInvalidLength
			}
			words = 10*words + int(in[i]-'0')
			if words > maxArguments {
				return errUnsupported("ERR Protocol error: a command has more than %d arguments", maxArguments)
			}
		}
	default:
		line := in[:bytes.IndexByte(in, '\n')+1]
		words = bytes.Count(line, []byte{' '})
		if words > 0 && len(line) > maxInlineParseCost/words {
			return errInlineTooLong
		}
		c.cpuDebt += cpuCostPerByte * time.Duration(words*len(line))
	}
	c.cpuDebt += cpuCostPerCommand + cpuCostPerArg*time.Duration(words)
	return nil
}

// readNextCommand calls redcon and recovers from the panics of redcon 1.6 on negative or overflowing lengths.
func readNextCommand(in []byte, buf [][]byte) (complete bool, words [][]byte, rest []byte, err error) {
	defer func() {
		if recover() != nil {
			err = errInvalidLength
		}
	}()
	complete, words, _, rest, err = redcon.ReadNextCommand(in, buf)
	if err != nil {
		err = fmt.Errorf("ERR %w", err)
	}
	return complete, words, rest, err
}
