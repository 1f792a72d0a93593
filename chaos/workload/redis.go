package workload

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// redisClient is a worker's client of the Redis ports. It speaks RESP2, repeats nothing, and shares no code with the gateway.
type redisClient struct {
	dial  func(ctx context.Context, node string) (net.Conn, error)
	nodes []string
	// next selects the node for the next command.
	next  int
	conns map[string]*redisConn
}

type redisConn struct {
	net.Conn
	in *bufio.Reader
}

// replyError is an error that a node has sent.
type replyError string

func (e replyError) Error() string { return string(e) }

func (p *process) newRedisClient() *redisClient {
	r := &redisClient{dial: p.deps.Redis, conns: map[string]*redisConn{}}
	for _, n := range p.cfg.Plan.Settings.Nodes() {
		r.nodes = append(r.nodes, n.Name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	r.next = p.deps.Rand.IntN(len(r.nodes))
	return r
}

// do returns the reply to a command as redisConn.read does. The connection first gets the number of the operation as its name. That
// name reaches the log in the label of each request, so the oracles know which changes belong to the operation.
func (r *redisClient) do(ctx context.Context, op uint64, command []string) (reply []uint64, err error) {
	node := r.nodes[r.next%len(r.nodes)]
	if r.conns[node] == nil {
		socket, err := r.dial(ctx, node)
		if err != nil {
			return nil, err
		}
		r.conns[node] = &redisConn{socket, bufio.NewReader(socket)}
	}
	c := r.conns[node]
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	reply, err = c.exchange([]string{"CLIENT", "SETNAME", strconv.FormatUint(op, 10)}, command)
	if !stop() || err != nil {
		r.hangUp(node)
	}
	return reply, err
}

func (r *redisClient) hangUp(nodes ...string) {
	for _, node := range nodes {
		if c := r.conns[node]; c != nil {
			_ = c.Close() // nothing depends on it
			delete(r.conns, node)
		}
	}
}

// exchange sends commands at once, and returns the last reply or the first error.
func (c *redisConn) exchange(commands ...[]string) (reply []uint64, err error) {
	var out []byte
	for _, command := range commands {
		out = fmt.Appendf(out, "*%d\r\n", len(command))
		for _, word := range command {
			out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	_, err = c.Write(out)
	for i := 0; i < len(commands) && err == nil; i++ {
		reply, err = c.read()
	}
	return reply, err
}

// read returns the numbers in a reply. OK counts as 1, and null as 0. Lock commands have no other replies, so those end the run.
func (c *redisConn) read() (numbers []uint64, err error) {
	for missing := uint64(1); missing > 0; missing-- {
		line, err := c.in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		kind, text := line[0], strings.TrimSpace(line[1:])
		switch n, wrong := strconv.ParseUint(text, 10, 64); {
		case kind == '-':
			return nil, replyError(text)
		case kind == '+' && text == "OK":
			numbers = append(numbers, 1)
		case kind == ':' && wrong == nil, kind == '$' && text == "-1":
			numbers = append(numbers, n)
		case kind == '*' && n > 0:
			missing += n
		default:
			panic(fmt.Sprintf("workload: a Redis port has replied %q", line))
		}
	}
	return numbers, nil
}
