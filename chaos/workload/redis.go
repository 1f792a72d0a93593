package workload

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// redisClient is a minimal Redis client. It never retries and shares no code with the gateway.
type redisClient struct {
	*process
	// next selects the node for the next command.
	next  int
	conns map[string]*redisConn
}

type redisConn struct {
	net.Conn
	in *bufio.Reader
	redisOptions
}

// redisOptions holds per-connection settings. The zero value matches a new connection.
type redisOptions struct {
	db    int
	resp3 bool
}

// replyError is a Redis error reply.
type replyError string

func (e replyError) Error() string { return string(e) }

// useRedis creates the worker's Redis client. It returns false if the target has no Redis ports.
func (w *worker) useRedis() bool {
	if w.redis == nil && w.deps.Redis != nil {
		w.redis = &redisClient{process: w.process, next: w.draw(len(w.nodes)), conns: map[string]*redisConn{}}
	}
	return w.redis != nil
}

// do pipelines commands and returns the replies received. It first sets the connection name to op. The name
// appears in each logged request's label, which lets the oracles match log entries to the operation.
func (r *redisClient) do(ctx context.Context, op uint64, options redisOptions, commands ...[]string) ([]history.RedisReply, error) {
	node := r.nodes[r.next%len(r.nodes)]
	if r.conns[node] == nil {
		socket, err := r.deps.Redis(ctx, node)
		if err != nil {
			return nil, err
		}
		r.conns[node] = &redisConn{Conn: socket, in: bufio.NewReader(socket)}
	}
	c := r.conns[node]
	setUp := append(c.switchTo(options), []string{"CLIENT", "SETNAME", strconv.FormatUint(op, 10)})
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	replies, err := c.exchange(setUp, commands)
	r.mono.Now() // blocks while the simulated process is paused
	if !stop() {
		err = errors.Join(err, net.ErrClosed)
	}
	if err != nil {
		r.hangUp(node)
	}
	return replies, err
}

// awaitReplies retries a read on each connection to a healed node until it succeeds or the connection
// closes. r may be nil.
func (r *redisClient) awaitReplies(ctx context.Context) {
	if r == nil || r.deps.Serves == nil {
		return
	}
	for i, node := range r.nodes {
		r.next = i
		for r.conns[node] != nil && r.deps.Serves(node) {
			attempt, cancel := r.within(ctx, leaseTimeout)
			replies, err := r.do(attempt, 0 /* op */, redisOptions{}, []string{"GET", "nothing"})
			cancel()
			if err != nil || replies[0].ErrorMessage() == "" || !r.sleep(ctx, time.Second) {
				break
			}
		}
	}
}

func (r *redisClient) hangUp(node string) {
	if c := r.conns[node]; c != nil {
		_ = c.Close() // best effort
		delete(r.conns, node)
	}
}

// close closes all connections. r may be nil.
func (r *redisClient) close() {
	if r != nil {
		for _, node := range r.nodes {
			r.hangUp(node)
		}
	}
}

// switchTo returns the commands that change the connection's options.
func (c *redisConn) switchTo(options redisOptions) (commands [][]string) {
	if options.db != c.db {
		commands = append(commands, []string{"SELECT", itoa(options.db)})
	}
	if options.resp3 && !c.resp3 {
		commands = append(commands, []string{"HELLO", "3"})
	} else if c.resp3 && !options.resp3 {
		commands = append(commands, []string{"HELLO", "2"})
	}
	c.redisOptions = options
	return commands
}

// exchange sends setUp followed by commands, and returns the replies to commands. It returns a
// replyError if a setup command fails.
func (c *redisConn) exchange(setUp, commands [][]string) (replies []history.RedisReply, err error) {
	var out []byte
	for _, command := range append(setUp, commands...) {
		out = fmt.Appendf(out, "*%d\r\n", len(command))
		for _, word := range command {
			out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if _, err := c.Write(out); err != nil {
		return nil, err
	}
	for i := range len(setUp) + len(commands) {
		switch reply, err := c.read(); {
		case err != nil:
			return replies, err
		case i >= len(setUp):
			replies = append(replies, reply)
		case reply.ErrorMessage() != "":
			return nil, replyError(reply.ErrorMessage())
		}
	}
	return replies, nil
}

// read returns the next reply and panics if it is malformed. It assumes that values contain no line breaks.
func (c *redisConn) read() (reply history.RedisReply, err error) {
	for missing := 1; missing > 0; missing-- {
		line, err := c.readLine()
		if err != nil {
			return nil, err
		}
		switch n, _ := strconv.Atoi(line[1:]); {
		case c.resp3 && line == "_", !c.resp3 && (line == "$-1" || line == "*-1"):
			line = history.RedisNull
		case line[0] == '$' && n >= 0:
			value, err := c.readLine()
			if err != nil {
				return nil, err
			}
			line = "$" + value[:n]
		case line[0] == '*' && n >= 0:
			missing += n
		case line[0] == '%' && c.resp3:
			missing += 2 * n
		case !strings.Contains("+-:", line[:1]):
			panic(fmt.Sprintf("workload: unexpected Redis reply %q", line))
		}
		reply = append(reply, line)
	}
	return reply, nil
}

func (c *redisConn) readLine() (string, error) {
	line, err := c.in.ReadString('\n')
	return strings.TrimSuffix(line, "\r\n"), err
}
