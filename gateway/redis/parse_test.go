package redis

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/nodestest"
)

// connClosingInputs lists inputs that close the connection, along with the expected final reply.
var connClosingInputs = []struct{ principal, bytes, reply string }{
	{"a", "POST / HTTP/1.1\r\n", closedReply},
	{"", "POST / HTTP/1.1\r\n", closedReply},
	{"a", "MULTI\r\nPUT / HTTP/1.1\r\nhost: node\r\n", closedReply},
	{"a", "$4 PING\r\n", "Protocol error"},
	{"a", "*1\r\n$-2\r\n", "Protocol error"},
	{"a", "*1\r\n$9223372036854775807\r\n", "Protocol error"},
	{"a", "*-18446744073709000000\r\n", "invalid length"},
	{"a", "*1\r\n:1\r\n", "^-ERR Protocol error: expected"},
	{"a", "GET \"k\r\n", "unbalanced quotes"},
	{"a", "*1025\r\n", "more than 1024 arguments"},
	{"", strings.Repeat("a ", 4000) + "\n", "too big inline"},
	{"", strings.Repeat("\n", 20_000), "NOAUTH"},
	{"", encodeCommands("AUTH 9000*x"), "unauthenticated client"},
	{"a", encodeCommands("ECHO 600000*x"), "exceeds 524288 bytes"},
}

func TestBadInputClosesConnection(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for _, e := range connClosingInputs {
			c := b.dial(e.principal, "n1")
			c.send(e.bytes + "SET k v\r\nPING\r\n")
			require.Regexp(t, e.reply, c.receive(), "%.30q", e.bytes)
			require.Equal(t, closedReply, c.receive(), "%.30q", e.bytes)
		}
		require.Zero(t, b.takeKeyChangeCount())
	})
}

func TestCommandsMayArriveByteByByte(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c := b.dial("a", "n1")
		go func() {
			for _, one := range []byte("\r\n*0\r\nSET k 'a b' NX\n" + encodeCommands("GET k")) {
				c.Write([]byte{one})
			}
		}()
		require.Equal(t, []string{"+OK", `"a b"`}, c.receiveAll(2))
	})
}

// replayConn is a connection that replays fixed input in chunks.
type replayConn struct {
	net.Conn
	in, out   *bytes.Buffer
	chunkSize int
}

func (c replayConn) Read(p []byte) (int, error)  { return c.in.Read(p[:min(len(p), c.chunkSize)]) }
func (c replayConn) Write(p []byte) (int, error) { return c.out.Write(p) }

func FuzzConnection(f *testing.F) {
	for _, e := range connClosingInputs {
		f.Add(e.principal != "", uint8(255), []byte(e.bytes[:min(len(e.bytes), 100)]))
	}
	d := commandGenerator{rand.New(rand.NewPCG(3, 3)), slices.Concat(commandTemplates, redis84Templates, []string{
		"HELLO 3 <AUTH a b|SETNAME a>", "CLIENT <ID|SETNAME a>", "SCRIPT <LOAD return|EXISTS a|FLUSH>", "LOCKSTEP.TOKEN K <V|>", "<INFO|TIME>",
	})}
	for i := range 40 {
		commands := d.generateCommands()
		f.Add(i > 3, uint8(i), []byte(encodeCommands(commands...)))
		f.Add(i > 3, uint8(255), []byte(strings.ReplaceAll(strings.Join(commands, "\n"), "`", `"`)+"\n")) // survives more mutations
	}
	b, runs := newFixture(f, nodestest.Config{NodeCount: 1}), 0
	s, node := b.servers["n1"], b.Node("n1")
	f.Fuzz(func(t *testing.T, known bool, piece uint8, in []byte) {
		unused, _ := net.Pipe()
		out, principal := new(bytes.Buffer), ""
		runs++
		if known {
			principal = fmt.Sprint("p", runs/16) // a single principal would exhaust its CPU share
		}
		s.Serve(pipeConn{replayConn{unused, bytes.NewBuffer(in), out, 1 + int(piece)*int(piece)}, principal})
		s.connsWG.Wait()
		require.Nil(t, b.loggedError.Load())
		require.Zero(t, node.Stats().PanicCount)
		for replies := newClient(replayConn{in: out, chunkSize: out.Len()}); out.Len()+replies.reader.Buffered() > 0; {
			reply := replies.receive()
			require.True(t, reply[0] == '-' || reply == "+OK" || known && strings.Contains(`+:$*_"[{`, reply[:1]), reply)
		}
	})
}
