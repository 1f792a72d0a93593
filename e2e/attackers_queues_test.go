//go:build unix

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

// These attackers send authorized but expensive requests and never release anything.

// floodSession is a session that sends requests without waiting for the responses.
type floodSession struct {
	address   string
	conn      transport.Conn
	stream    transport.Stream
	ids       atomic.Uint64
	responses atomic.Uint64
	session   uint64
	sequence  uint64
	// acknowledges makes each request acknowledge all earlier responses.
	acknowledges bool
}

// raids runs attack in n concurrent sessions on each node, opening a new session whenever it returns.
func (h *hostile) raids(n int, attack func(r *floodSession) error) error {
	h.preparing.Store(int32(n * len(h.nodes)))
	for i := range n * len(h.nodes) {
		go func() {
			for {
				if r, err := h.raid(h.nodes[i%len(h.nodes)]); err == nil {
					_ = attack(r) // continue with a new session
				}
			}
		}()
	}
	select {}
}

// raid opens a session on a new connection, nested in the given owners.
func (h *hostile) raid(address string, outers ...*lockstepv1.OpenSession_EnclosingOwner) (*floodSession, error) {
	conn, err := h.network.Dial(context.Background(), address)
	if err != nil {
		return nil, err
	}
	r := &floodSession{address: address, conn: conn, acknowledges: true}
	r.stream, err = h.open(conn, transport.PurposeOps)
	if err != nil {
		return nil, err
	}
	opened := make(chan uint64, 1)
	go r.read(opened)
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	for r.session == 0 {
		err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
			Secret: secret, TtlNs: int64(24 * time.Hour), GraceNs: int64(8 * time.Hour), Label: strings.Repeat("l", 256), EnclosingOwners: outers,
		}}})
		if err != nil {
			return nil, err
		}
		r.session = <-opened
		if r.session == 0 {
			time.Sleep(100 * time.Millisecond) // session limit reached
		}
		if conn.Context().Err() != nil {
			return nil, errors.New("the node has closed the connection")
		}
	}
	return r, nil
}

// read discards all responses except those to OpenSession.
func (r *floodSession) read(opened chan<- uint64) {
	defer close(opened)
	frames := transport.NewFrameReader(r.stream, transport.MaxFrame)
	if _, err := frames.Read(); err != nil { // skip the Welcome message
		return
	}
	for waits := true; ; {
		payload, err := frames.Read()
		if err != nil {
			return
		}
		r.responses.Add(1)
		if f := new(lockstepv1.NodeFrame); waits && transport.DecodeMessage(payload, f) == nil {
			opened <- f.GetSessionOpened().GetSession()
			waits = f.GetSessionOpened() == nil
		}
	}
}

func (r *floodSession) send(f *lockstepv1.ClientFrame) error {
	f.Id = r.ids.Add(1)
	frame, err := transport.AppendMessage(nil, f)
	if err != nil {
		return err
	}
	_, err = r.stream.Write(frame)
	return err
}

func (r *floodSession) header() *lockstepv1.RequestHeader {
	r.sequence++
	h := &lockstepv1.RequestHeader{Session: r.session, Sequence: r.sequence}
	if r.acknowledges {
		h.AckedThrough = r.sequence - 1
	}
	return h
}

// await waits until every request has a response.
func (r *floodSession) await() {
	for r.responses.Load() < r.ids.Load() && r.conn.Context().Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
}

// acquire requests locks with a new owner each time.
func (r *floodSession) acquire(wait time.Duration, paths ...string) error {
	a := &lockstepv1.Acquire{Header: r.header(), Owner: r.sequence, Path: paths[0], Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: int64(wait)}
	for _, path := range paths[1:] {
		a.AdditionalLocks = append(a.AdditionalLocks, &lockstepv1.LockRequest{Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE})
	}
	return r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: a}})
}

func (r *floodSession) cancel() error {
	target := r.sequence
	return r.send(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_Cancel{Cancel: &lockstepv1.Cancel{Header: r.header(), TargetSequence: target}},
	})
}

// ever is an unlimited wait.
const ever = -1

// deepPaths sends as many requests as possible, each waiting in the maximum number of queues. Some
// requests exceed the limit.
func (h *hostile) deepPaths() error {
	path := func(i int) string { return fmt.Sprintf("/hostile/%02d%s", i, strings.Repeat("/dddddddddddddd", 30)) }
	var paths []string
	for i := range 64 {
		paths = append(paths, path(i))
	}
	return h.raids(4, func(r *floodSession) error {
		for i := 0; ; i++ {
			locks := 8
			if i%50 == 0 {
				locks = 64
			}
			if err := r.acquire(ever, paths[:locks]...); err != nil {
				return err
			}
			if i%10 == 0 {
				if err := r.cancel(); err != nil {
					return err
				}
			}
			if i == 4000 {
				return nil // continue in a new session
			}
		}
	})
}

// queues fills one queue and never acknowledges responses or outcomes.
func (h *hostile) queues() error {
	return h.raids(4, func(r *floodSession) error {
		for i := range 4000 {
			r.acknowledges = i%64 != 0
			if err := r.acquire(ever, "/hostile/queue"); err != nil {
				return err
			}
			if i%2 == 0 {
				if err := r.cancel(); err != nil {
					return err
				}
			}
		}
		r.acknowledges = false
		for range 60 {
			if err := r.acquire(0, fmt.Sprintf("/hostile/%d/a", r.session), fmt.Sprintf("/hostile/%d/b", r.session)); err != nil {
				return err
			}
		}
		return nil
	})
}

// listings repeatedly lists thousands of locks.
func (h *hostile) listings() error {
	return h.raids(2, func(r *floodSession) error {
		for i := range 5000 {
			if err := r.acquire(0, fmt.Sprintf("/hostile/%d/%04d", r.session, i)); err != nil {
				return err
			}
		}
		r.await()
		h.begin()
		for {
			if err := r.send(&lockstepv1.ClientFrame{
				Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Limit: 10_000}},
			}); err != nil {
				return err
			}
		}
	})
}

// states repeatedly fetches a large session's state, so that other responses queue up behind it.
func (h *hostile) states() error {
	return h.raids(2, func(r *floodSession) (err error) {
		for i := 0; i < 2000 && err == nil; i++ {
			err = r.acquire(0, r.link(i))
			time.Sleep(7 * time.Millisecond) // stay within the request quota
		}
		state := &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: r.session}}
		for h.begin(); err == nil; {
			err = errors.Join(r.send(&lockstepv1.ClientFrame{Body: state}), r.acquire(0, r.link(0)))
		}
		return err
	})
}

// ask makes an owner wait for a lock.
func (r *floodSession) ask(owner uint64, path string) error {
	return r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
		Header: r.header(), Owner: owner, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: ever,
	}}})
}

// link returns the path of lock i in the session's chain.
func (r *floodSession) link(i int) string { return fmt.Sprintf("/hostile/%d/%04d", r.session, i) }

// chain builds a wait chain and returns its last owner. It stays within the request quota, because a
// rejected request would break the chain.
func (r *floodSession) chain(length int) (last uint64, err error) {
	const first = 1 << 32
	for i := 0; i < length && err == nil; i++ {
		err = r.ask(first+uint64(i), r.link(i))
		if i > 0 && err == nil {
			err = r.ask(first+uint64(i-1), r.link(i))
		}
		time.Sleep(7 * time.Millisecond)
	}
	return first + uint64(length) - 1, err
}

// deadlocks repeatedly turns a wait chain into a cycle.
func (h *hostile) deadlocks() error {
	return h.raids(1, func(r *floodSession) error {
		last, err := r.chain(300)    // the longest chain that deadlock detection follows in one command
		for h.begin(); err == nil; { // the last owner is rejected each time
			err = r.ask(last, r.link(0))
		}
		return err
	})
}

// nested blocks many nested requests on a chain while their outer owner acquires a series of locks.
// Each grant triggers deadlock detection for all of them.
func (h *hostile) nested() error {
	return h.raids(1, func(r *floodSession) error {
		if _, err := r.chain(1500); err != nil {
			return err
		}
		inner, err := h.raid(r.address, &lockstepv1.OpenSession_EnclosingOwner{Session: r.session, Owner: 1})
		for i := 0; i < 500 && err == nil; i++ {
			err = inner.ask(uint64(i+1), r.link(0))
			time.Sleep(4 * time.Millisecond)
		}
		h.begin()
		for i := 0; err == nil; i++ {
			err = r.ask(1, fmt.Sprintf("/hostile/%d/outer/%d", r.session, i))
		}
		return err
	})
}

// rules repeatedly changes the rules of a namespace that has waiters.
func (h *hostile) rules() error {
	return h.raids(2, func(r *floodSession) error {
		for range 100 {
			if err := r.acquire(ever, "/hostile/rules"); err != nil {
				return err
			}
		}
		for i := 0; ; i++ {
			if err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{SetRules: &lockstepv1.SetRules{
				Header: r.header(), Path: "/hostile", Policy: lockstepv1.Policy(1 + i%5),
			}}}); err != nil {
				return err
			}
		}
	})
}

// leftBehind leaves persistent locks, lock delays and values behind.
func (h *hostile) leftBehind() error {
	value := []byte(strings.Repeat("v", 4096))
	return h.raids(4, func(r *floodSession) error {
		for i := range 1000 {
			path := fmt.Sprintf("/hostile/%d/%d/a/b", r.session, i)
			err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
				Header: r.header(), Owner: r.sequence, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, Persistent: i%3 == 0,
				HoldNs: int64(time.Hour), LockDelayNs: int64(time.Hour),
			}}})
			if i%3 == 2 && err == nil {
				err = r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{
					Header: r.header(), Path: path + "/value", Data: value,
				}}})
			}
			if err != nil {
				return err
			}
		}
		return r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: r.header()}}})
	})
}

// heartbeats floods the node with heartbeats for one live and one ended session.
func (h *hostile) heartbeats() error {
	return h.raids(4, func(r *floodSession) error {
		if r.session%2 == 0 {
			if err := r.send(&lockstepv1.ClientFrame{
				Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: r.header()}},
			}); err != nil {
				return err
			}
		}
		frame, err := transport.AppendMessage(nil, nodestest.HeartbeatFrame(1, slices.Repeat([]uint64{r.session}, 1024)...))
		if err != nil {
			return err
		}
		stream, err := h.open(r.conn, transport.PurposeHeartbeat)
		if err != nil {
			return err
		}
		go func() { _, _ = io.Copy(io.Discard, stream) }() // until the node ends the stream
		for err == nil {
			_, err = stream.Write(frame)
		}
		return err
	})
}

// searches starts audit log searches without waiting for the results.
func (h *hostile) searches() error {
	return h.raids(1, func(r *floodSession) error {
		for id := uint64(1); ; id++ {
			stream, err := h.open(r.conn, transport.PurposeOps)
			if err != nil {
				return err
			}
			frame, _ := transport.AppendMessage(nil,
				&lockstepv1.ClientFrame{Id: id, Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{
					Prefix: "/hostile", Principal: "nobody", TimeoutNs: 1,
				}}}) // encoding cannot fail
			if _, err := stream.Write(frame); err != nil {
				return err
			}
			time.Sleep(5 * time.Millisecond)
			stream.Reset()
		}
	})
}

// longNames fills the audit log with grants that have maximum-length paths and labels.
func (h *hostile) longNames() error {
	return h.raids(4, func(r *floodSession) error {
		for i := 0; ; i++ {
			err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
				Header: r.header(), Owner: r.sequence, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, HoldNs: int64(time.Millisecond),
				Path: fmt.Sprintf("/hostile/%d-%d%s", r.session, i, strings.Repeat("/"+strings.Repeat("n", 120), 4)),
			}}})
			if err != nil {
				return err
			}
		}
	})
}

// ages keeps creating owners that request held locks in a wound-wait namespace.
func (h *hostile) ages() error {
	return h.raids(4, func(r *floodSession) error {
		err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{SetRules: &lockstepv1.SetRules{
			Header: r.header(), Path: "/hostile", DeadlockScheme: lockstepv1.DeadlockScheme_DEADLOCK_SCHEME_WOUND_WAIT,
		}}})
		for i := 0; err == nil; i++ {
			err = r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
				Header: r.header(), Owner: r.sequence, Path: fmt.Sprintf("/hostile/ages/%d", i%16), Mode: lockstepv1.Mode_MODE_EXCLUSIVE,
				WaitNs: int64(time.Second), HoldNs: int64(100 * time.Millisecond),
			}}})
		}
		return err
	})
}
