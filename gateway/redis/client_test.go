package redis

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// closedReply is the placeholder reply for a closed connection.
const closedReply = "closed"

// releaseScript is a script that deletes a key if its value matches.
const releaseScript = "`return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1]) or 0`"

type testClient struct {
	net.Conn
	reader         *bufio.Reader
	errorCodesOnly bool
}

func newClient(conn net.Conn) *testClient {
	return &testClient{Conn: conn, reader: bufio.NewReader(conn)}
}

var repeatedBytePattern = regexp.MustCompile(`^(\d+)\*(.)$`)

// encodeCommands converts commands to RESP. Arguments may use Go quoting, and 3*x expands to xxx.
func encodeCommands(commands ...string) string {
	var out strings.Builder
	for _, rest := range commands {
		var words []string
		for rest != "" {
			word, _, _ := strings.Cut(rest, " ")
			length := len(word)
			if quoted, err := strconv.QuotedPrefix(rest); err == nil {
				word, _ = strconv.Unquote(quoted)
				length = len(quoted)
			} else if parts := repeatedBytePattern.FindStringSubmatch(word); parts != nil {
				n, _ := strconv.Atoi(parts[1])
				word = strings.Repeat(parts[2], n)
			}
			words, rest = append(words, fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)), strings.TrimLeft(rest[length:], " ")
		}
		fmt.Fprintf(&out, "*%d\r\n%s", len(words), strings.Join(words, ""))
	}
	return out.String()
}

// send writes in the background because the pipe is unbuffered.
func (c *testClient) send(bytes string) { go io.WriteString(c, bytes) }

// receive reads the next reply and formats it as a single line.
func (c *testClient) receive() string {
	line, err := c.reader.ReadString('\n')
	if os.IsTimeout(err) {
		return "no reply"
	} else if err != nil {
		return closedReply
	}
	line = strings.TrimSuffix(line, "\r\n")
	switch n, _ := strconv.Atoi(line[1:]); {
	case line[0] == '$' && n >= 0:
		text := make([]byte, n+2)
		_, _ = io.ReadFull(c.reader, text)
		return strconv.Quote(strings.TrimSuffix(string(text), "\r\n"))
	case line[0] == '*' && n >= 0:
		return "[" + strings.Join(c.receiveAll(n), " ") + "]"
	case line[0] == '-' && c.errorCodesOnly:
		return strings.Fields(line)[0]
	case line[0] == '>':
		return ">[" + strings.Join(c.receiveAll(n), " ") + "]"
	case line[0] == '%':
		return "{" + strings.Join(c.receiveAll(2*n), " ") + "}"
	}
	return line
}

func (c *testClient) receiveAll(n int) (replies []string) {
	for range n {
		replies = append(replies, c.receive())
	}
	return replies
}

func (c *testClient) pipeline(commands ...string) []string {
	c.send(encodeCommands(commands...))
	return c.receiveAll(len(commands))
}

func (c *testClient) doEach(commands ...string) (replies []string) {
	for _, command := range commands {
		replies = append(replies, c.do(command))
	}
	return replies
}

func (c *testClient) do(command string) string { return c.pipeline(command)[0] }

// numberedCopies returns n copies of text, replacing each # with the copy's number.
func numberedCopies(n int, text string) (all []string) {
	for i := range n {
		all = append(all, strings.ReplaceAll(text, "#", strconv.Itoa(i)))
	}
	return all
}
