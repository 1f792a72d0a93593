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

type floodSession struct {
	address       string
	conn          transport.Conn
	stream        transport.Stream
	lastRequestID atomic.Uint64
	responseCount atomic.Uint64
	sessionID     uint64
	sequence      uint64
	// acksResponses makes each request acknowledge all earlier responses.
	acksResponses bool
}

// runInFloodSessions runs attack in n concurrent sessions on each node, opening a new session whenever it returns.
func (a *attackClient) runInFloodSessions(n int, attack func(r *floodSession) error) error {
	a.sessionsInSetup.Store(int32(n * len(a.nodeAddrs)))
	for i := range n * len(a.nodeAddrs) {
		go func() {
			for {
				if r, err := a.openFloodSession(a.nodeAddrs[i%len(a.nodeAddrs)]); err == nil {
					_ = attack(r) // continue with a new session
				}
			}
		}()
	}
	select {}
}

// openFloodSession opens a session on a new connection, nested in the given owners.
func (a *attackClient) openFloodSession(address string, outers ...*lockstepv1.OpenSession_EnclosingOwner) (*floodSession, error) {
	conn, err := a.network.Dial(context.Background(), address)
	if err != nil {
		return nil, err
	}
	r := &floodSession{address: address, conn: conn, acksResponses: true}
	r.stream, err = a.openStream(conn, transport.PurposeOps)
	if err != nil {
		return nil, err
	}
	opened := make(chan uint64, 1)
	go r.readResponses(opened)
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	for r.sessionID == 0 {
		err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
			Secret: secret, TtlNs: int64(24 * time.Hour), GraceNs: int64(8 * time.Hour), Label: strings.Repeat("l", 256), EnclosingOwners: outers,
		}}})
		if err != nil {
			return nil, err
		}
		r.sessionID = <-opened
		if r.sessionID == 0 {
			time.Sleep(100 * time.Millisecond) // session limit reached
		}
		if conn.Context().Err() != nil {
			return nil, errors.New("the node has closed the connection")
		}
	}
	return r, nil
}

// readResponses discards all responses except those to OpenSession.
func (s *floodSession) readResponses(opened chan<- uint64) {
	defer close(opened)
	frames := transport.NewFrameReader(s.stream, transport.MaxFrameSize)
	if _, err := frames.Read(); err != nil { // skip the Welcome message
		return
	}
	for waits := true; ; {
		payload, err := frames.Read()
		if err != nil {
			return
		}
		s.responseCount.Add(1)
		if f := new(lockstepv1.NodeFrame); waits && transport.DecodeMessage(payload, f) == nil {
			opened <- f.GetSessionOpened().GetSession()
			waits = f.GetSessionOpened() == nil
		}
	}
}

func (s *floodSession) send(f *lockstepv1.ClientFrame) error {
	f.Id = s.lastRequestID.Add(1)
	frame, err := transport.AppendMessage(nil, f)
	if err != nil {
		return err
	}
	_, err = s.stream.Write(frame)
	return err
}

func (s *floodSession) nextHeader() *lockstepv1.RequestHeader {
	s.sequence++
	h := &lockstepv1.RequestHeader{Session: s.sessionID, Sequence: s.sequence}
	if s.acksResponses {
		h.AckedThrough = s.sequence - 1
	}
	return h
}

func (s *floodSession) waitForResponses() {
	for s.responseCount.Load() < s.lastRequestID.Load() && s.conn.Context().Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
}

// acquire requests locks with a new owner each time.
func (s *floodSession) acquire(wait time.Duration, paths ...string) error {
	a := &lockstepv1.Acquire{
		Header: s.nextHeader(), Owner: s.sequence, Path: paths[0], Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: int64(wait),
	}
	for _, path := range paths[1:] {
		a.AdditionalLocks = append(a.AdditionalLocks, &lockstepv1.LockRequest{Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE})
	}
	return s.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: a}})
}

func (s *floodSession) cancelLastRequest() error {
	target := s.sequence
	return s.send(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_Cancel{Cancel: &lockstepv1.Cancel{Header: s.nextHeader(), TargetSequence: target}},
	})
}

const waitForever = -1

// floodDeepPaths sends as many requests as possible, each waiting in the maximum number of queues. Some
// requests exceed the limit.
func (a *attackClient) floodDeepPaths() error {
	path := func(i int) string { return fmt.Sprintf("/hostile/%02d%s", i, strings.Repeat("/dddddddddddddd", 30)) }
	var paths []string
	for i := range 64 {
		paths = append(paths, path(i))
	}
	return a.runInFloodSessions(4, func(r *floodSession) error {
		for i := 0; ; i++ {
			locks := 8
			if i%50 == 0 {
				locks = 64
			}
			if err := r.acquire(waitForever, paths[:locks]...); err != nil {
				return err
			}
			if i%10 == 0 {
				if err := r.cancelLastRequest(); err != nil {
					return err
				}
			}
			if i == 4000 {
				return nil // continue in a new session
			}
		}
	})
}

// floodWaitQueue fills one queue and never acknowledges responses or outcomes.
func (a *attackClient) floodWaitQueue() error {
	return a.runInFloodSessions(4, func(r *floodSession) error {
		for i := range 4000 {
			r.acksResponses = i%64 != 0
			if err := r.acquire(waitForever, "/hostile/queue"); err != nil {
				return err
			}
			if i%2 == 0 {
				if err := r.cancelLastRequest(); err != nil {
					return err
				}
			}
		}
		r.acksResponses = false
		for range 60 {
			if err := r.acquire(0, fmt.Sprintf("/hostile/%d/a", r.sessionID), fmt.Sprintf("/hostile/%d/b", r.sessionID)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (a *attackClient) floodLockListings() error {
	return a.runInFloodSessions(2, func(r *floodSession) error {
		for i := range 5000 {
			if err := r.acquire(0, fmt.Sprintf("/hostile/%d/%04d", r.sessionID, i)); err != nil {
				return err
			}
		}
		r.waitForResponses()
		a.finishSetup()
		for {
			if err := r.send(&lockstepv1.ClientFrame{
				Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Limit: 10_000}},
			}); err != nil {
				return err
			}
		}
	})
}

// floodSessionStateReads repeatedly fetches a large session's state, so that other responses queue up behind it.
func (a *attackClient) floodSessionStateReads() error {
	return a.runInFloodSessions(2, func(r *floodSession) (err error) {
		for i := 0; i < 2000 && err == nil; i++ {
			err = r.acquire(0, r.chainLockPath(i))
			time.Sleep(7 * time.Millisecond) // stay within the request quota
		}
		state := &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: r.sessionID}}
		for a.finishSetup(); err == nil; {
			err = errors.Join(r.send(&lockstepv1.ClientFrame{Body: state}), r.acquire(0, r.chainLockPath(0)))
		}
		return err
	})
}

func (s *floodSession) acquireAsOwner(owner uint64, path string) error {
	return s.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
		Header: s.nextHeader(), Owner: owner, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: waitForever,
	}}})
}

func (s *floodSession) chainLockPath(i int) string {
	return fmt.Sprintf("/hostile/%d/%04d", s.sessionID, i)
}

// buildWaitChain builds a wait chain and returns its last owner. It stays within the request quota, because a
// rejected request would break the chain.
func (s *floodSession) buildWaitChain(length int) (last uint64, err error) {
	const first = 1 << 32
	for i := 0; i < length && err == nil; i++ {
		err = s.acquireAsOwner(first+uint64(i), s.chainLockPath(i))
		if i > 0 && err == nil {
			err = s.acquireAsOwner(first+uint64(i-1), s.chainLockPath(i))
		}
		time.Sleep(7 * time.Millisecond)
	}
	return first + uint64(length) - 1, err
}

func (a *attackClient) floodDeadlocks() error {
	return a.runInFloodSessions(1, func(r *floodSession) error {
		last, err := r.buildWaitChain(300) // the longest chain that deadlock detection follows in one command
		for a.finishSetup(); err == nil; { // the last owner is rejected each time
			err = r.acquireAsOwner(last, r.chainLockPath(0))
		}
		return err
	})
}

// floodNestedDeadlockChecks blocks many nested requests on a chain while their outer owner acquires
// a series of locks. Each grant triggers deadlock detection for all of them.
func (a *attackClient) floodNestedDeadlockChecks() error {
	return a.runInFloodSessions(1, func(r *floodSession) error {
		if _, err := r.buildWaitChain(1500); err != nil {
			return err
		}
		inner, err := a.openFloodSession(r.address, &lockstepv1.OpenSession_EnclosingOwner{Session: r.sessionID, Owner: 1})
		for i := 0; i < 500 && err == nil; i++ {
			err = inner.acquireAsOwner(uint64(i+1), r.chainLockPath(0))
			time.Sleep(4 * time.Millisecond)
		}
		a.finishSetup()
		for i := 0; err == nil; i++ {
			err = r.acquireAsOwner(1, fmt.Sprintf("/hostile/%d/outer/%d", r.sessionID, i))
		}
		return err
	})
}

// floodRuleChanges repeatedly changes the rules of a namespace that has waiters.
func (a *attackClient) floodRuleChanges() error {
	return a.runInFloodSessions(2, func(r *floodSession) error {
		for range 100 {
			if err := r.acquire(waitForever, "/hostile/rules"); err != nil {
				return err
			}
		}
		for i := 0; ; i++ {
			if err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{SetRules: &lockstepv1.SetRules{
				Header: r.nextHeader(), Path: "/hostile", Policy: lockstepv1.Policy(1 + i%5),
			}}}); err != nil {
				return err
			}
		}
	})
}

// leavePersistentState leaves persistent locks, lock delays and values behind.
func (a *attackClient) leavePersistentState() error {
	value := []byte(strings.Repeat("v", 4096))
	return a.runInFloodSessions(4, func(r *floodSession) error {
		for i := range 1000 {
			path := fmt.Sprintf("/hostile/%d/%d/a/b", r.sessionID, i)
			err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
				Header: r.nextHeader(), Owner: r.sequence, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, Persistent: i%3 == 0,
				HoldNs: int64(time.Hour), LockDelayNs: int64(time.Hour),
			}}})
			if i%3 == 2 && err == nil {
				err = r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{
					Header: r.nextHeader(), Path: path + "/value", Data: value,
				}}})
			}
			if err != nil {
				return err
			}
		}
		return r.send(&lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: r.nextHeader()}},
		})
	})
}

// floodHeartbeats floods the node with heartbeats for one live and one ended session.
func (a *attackClient) floodHeartbeats() error {
	return a.runInFloodSessions(4, func(r *floodSession) error {
		if r.sessionID%2 == 0 {
			if err := r.send(&lockstepv1.ClientFrame{
				Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: r.nextHeader()}},
			}); err != nil {
				return err
			}
		}
		frame, err := transport.AppendMessage(nil, nodestest.HeartbeatFrame(1, slices.Repeat([]uint64{r.sessionID}, 1024)...))
		if err != nil {
			return err
		}
		stream, err := a.openStream(r.conn, transport.PurposeHeartbeat)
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

func (a *attackClient) floodAuditSearches() error {
	return a.runInFloodSessions(1, func(r *floodSession) error {
		for id := uint64(1); ; id++ {
			stream, err := a.openStream(r.conn, transport.PurposeOps)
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

// floodLongNames fills the audit log with grants that have maximum-length paths and labels.
func (a *attackClient) floodLongNames() error {
	return a.runInFloodSessions(4, func(r *floodSession) error {
		for i := 0; ; i++ {
			err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
				Header: r.nextHeader(), Owner: r.sequence, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, HoldNs: int64(time.Millisecond),
				Path: fmt.Sprintf("/hostile/%d-%d%s", r.sessionID, i, strings.Repeat("/"+strings.Repeat("n", 120), 4)),
			}}})
			if err != nil {
				return err
			}
		}
	})
}

// floodWoundWait keeps creating owners that request held locks in a wound-wait namespace.
func (a *attackClient) floodWoundWait() error {
	return a.runInFloodSessions(4, func(r *floodSession) error {
		err := r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{SetRules: &lockstepv1.SetRules{
			Header: r.nextHeader(), Path: "/hostile", DeadlockScheme: lockstepv1.DeadlockScheme_DEADLOCK_SCHEME_WOUND_WAIT,
		}}})
		for i := 0; err == nil; i++ {
			err = r.send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
				Header: r.nextHeader(), Owner: r.sequence, Path: fmt.Sprintf("/hostile/ages/%d", i%16), Mode: lockstepv1.Mode_MODE_EXCLUSIVE,
				WaitNs: int64(time.Second), HoldNs: int64(100 * time.Millisecond),
			}}})
		}
		return err
	})
}
