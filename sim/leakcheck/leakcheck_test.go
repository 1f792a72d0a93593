package leakcheck

import (
	"bytes"
	"container/list"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

type server struct {
	ctx     context.Context
	conns   list.List
	newest  atomic.Pointer[conn]
	used    atomic.Int64
	timeout time.Duration
	cache   []string
}

type conn struct {
	server  *server
	pending map[int][]string
	slots   chan struct{}
	unread  bytes.Buffer
	refs    int
}

func TestMeasureFields(t *testing.T) {
	s := &server{ctx: t.Context(), timeout: time.Second, cache: []string{"skipped"}}
	defer context.AfterFunc(s.ctx, func() {})()
	s.used.Store(7)
	s.conns.PushBack(&conn{server: s, pending: map[int][]string{1: {"a", "b"}}, refs: -1})
	s.newest.Store(&conn{unread: *bytes.NewBufferString("abc"), refs: 5})
	reachable := &conn{server: s, slots: make(chan struct{}, 2)}
	reachable.slots <- struct{}{}
	foreign := &conn{server: new(server), unread: *bytes.NewBufferString("of another process")}

	counts := MeasureFields(func(name string) bool { return name == "sim/leakcheck.server.cache" }, []any{s}, []any{reachable, foreign})

	assert.Equal(t, Counts{
		"context.children": 1, "sim/leakcheck.server.conns": 1, "sim/leakcheck.server.used": 7,
		"sim/leakcheck.conn.pending": 1, "sim/leakcheck.conn.pending[]": 2, "sim/leakcheck.conn.slots": 1,
		"sim/leakcheck.conn.unread": 3, "sim/leakcheck.conn.refs": -1,
	}, counts)
}

func TestGoroutines(t *testing.T) {
	started := make(chan struct{})
	go func() {
		LabelGoroutine("n1")
		go func() {
			close(started)
			<-t.Context().Done()
		}()
		<-t.Context().Done()
	}()
	<-started
	assert.Equal(t, map[string]Counts{"n1": {"go:sim/leakcheck.TestGoroutines": 2}}, CountGoroutines(func(string) bool { return false }))
}
