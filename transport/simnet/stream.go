package simnet

import (
	"fmt"
	"io"
	"os"
	"time"

	"lockstep/internal/probe"
	"lockstep/transport"
)

// stream is one side of a stream. Its fields are guarded by side.net.mu.
type stream struct {
	side    *side
	id      uint64
	purpose transport.Purpose
	// opener means that this side opened the stream. announced means that the other side knows of
	// it.
	opener    bool
	announced bool

	out flow

	// State of the read side. buffered[at:] has arrived and is unread. ended means that no more
	// data will arrive. drained means that the reader got io.EOF.
	buffered       []byte
	at             int
	ended, drained bool
	readErr        error
	noticed        bool // Read has returned readErr
	readDeadline   time.Time
	readable       bell
	readAlarm      alarm

	// consumed is the number of read bytes that were not yet credited to the writer.
	consumed int

	// State of the write side. credit is how many more bytes the peer accepts. finished means that
	// CloseWrite was called.
	credit        int
	finished      bool
	writeErr      error
	writeDeadline time.Time
	writable      bell
	writeAlarm    alarm
}

var _ transport.Stream = (*stream)(nil)

// errBroken is the error on both sides of a stream that the network broke.
var errBroken = fmt.Errorf("%w by the network", transport.ErrReset)

func (s *side) newStream(id uint64, purpose transport.Purpose) *stream {
	st := &stream{
		side: s, id: id, purpose: purpose, credit: s.net.cfg.StreamWindow,
		readable: newBell(), writable: newBell(),
	}
	s.streams[id] = st
	return st
}

// Purpose implements transport.Stream.
func (st *stream) Purpose() transport.Purpose { return st.purpose }

// Read implements transport.Stream.
func (st *stream) Read(p []byte) (int, error) {
	n := st.side.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case st.drained:
			return 0, io.EOF
		case st.readErr != nil:
			st.noticed = true
			st.retire()
			return 0, st.readErr
		case st.side.err != nil:
			return 0, st.side.err
		case st.side.host.passed(st.readDeadline):
			return 0, fmt.Errorf("transport: read: %w", os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case st.at < len(st.buffered):
			read := st.consume(p)
			if st.ended && len(st.buffered) == 0 {
				// As with QUIC, the last bytes and the end of the stream arrive together.
				st.drained = true
				st.retire()
				return read, io.EOF
			}
			return read, nil
		case st.ended:
			st.drained = true
			st.retire()
			return 0, io.EOF
		}
		st.side.host.waitFor(st.readable, &st.readAlarm, st.readDeadline)
	}
}

func (st *stream) consume(p []byte) int {
	read := copy(p, st.buffered[st.at:])
	st.at += read
	if st.at == len(st.buffered) {
		st.buffered, st.at = st.buffered[:0], 0
	}
	// The writer gets credit after each quarter of the window, not after every read.
	if st.consumed += read; st.consumed >= (st.side.net.cfg.StreamWindow+3)/4 {
		st.side.send(nil, parcel{kind: parcelCredit, stream: st.id, size: st.consumed})
		st.consumed = 0
	}
	return read
}

// Write implements transport.Stream.
func (st *stream) Write(p []byte) (int, error) {
	n := st.side.net
	n.mu.Lock()
	defer n.mu.Unlock()
	written := 0
	for {
		switch {
		case st.writeErr != nil:
			return written, st.writeErr
		case st.finished:
			return written, fmt.Errorf("%w: write after CloseWrite", transport.ErrClosed)
		case st.side.err != nil:
			return written, st.side.err
		case st.side.host.passed(st.writeDeadline):
			return written, fmt.Errorf("transport: write: %w", os.ErrDeadlineExceeded)
		case written == len(p):
			return written, nil
		case st.credit > 0:
			size := min(st.credit, len(p)-written, st.side.out.longest())
			st.credit -= size
			st.announce()
			st.send(parcel{kind: parcelData, data: p[written : written+size]})
			written += size
			if written == len(p) {
				return written, nil
			}
			continue
		}
		probe.Reached(probe.SimnetWindowFull)
		st.side.host.waitFor(st.writable, &st.writeAlarm, st.writeDeadline)
	}
}

// CloseWrite implements transport.Stream.
func (st *stream) CloseWrite() error {
	st.side.net.mu.Lock()
	defer st.side.net.mu.Unlock()
	switch {
	case st.finished:
		return nil
	case st.writeErr != nil:
		return st.writeErr
	case st.side.err != nil:
		return st.side.err
	}
	st.announce()
	st.finished = true
	st.send(parcel{kind: parcelFin})
	st.writable.ring()
	st.retire()
	return nil
}

// Reset implements transport.Stream.
func (st *stream) Reset() {
	st.side.net.mu.Lock()
	defer st.side.net.mu.Unlock()
	if st.side.err != nil || st.isOver() {
		return
	}
	st.ended = st.drained // unread data is abandoned as well
	st.noticed = true
	st.fail(fmt.Errorf("%w here", transport.ErrReset))
	if st.opener && !st.announced {
		st.side.slots++ // the peer does not know the stream
		st.side.changed.fire()
		return
	}
	st.send(parcel{kind: parcelReset})
}

// SetReadDeadline implements transport.Stream.
func (st *stream) SetReadDeadline(t time.Time) error {
	st.side.net.mu.Lock()
	defer st.side.net.mu.Unlock()
	st.readDeadline = t
	st.readable.ring()
	return nil
}

// SetWriteDeadline implements transport.Stream.
func (st *stream) SetWriteDeadline(t time.Time) error {
	st.side.net.mu.Lock()
	defer st.side.net.mu.Unlock()
	st.writeDeadline = t
	st.writable.ring()
	return nil
}

func (st *stream) announce() {
	if st.opener && !st.announced {
		st.announced = true
		st.send(parcel{kind: parcelOpen})
	}
}

func (st *stream) send(p parcel) {
	p.stream, p.purpose = st.id, st.purpose
	st.side.send(&st.out, p)
}

// wake makes pending calls check the state again.
func (st *stream) wake() {
	st.readable.ring()
	st.writable.ring()
}

// receive handles a parcel of this stream.
func (st *stream) receive(p *parcel) {
	switch p.kind {
	case parcelData:
		if st.readErr == nil {
			st.keep(p.data)
			st.readable.ring()
		}
	case parcelFin:
		st.ended = true
		st.readable.ring()
	case parcelCredit:
		st.credit += p.size
		st.writable.ring()
	case parcelReset:
		st.fail(fmt.Errorf("%w by the peer", transport.ErrReset))
	case parcelConnect, parcelAccepted, parcelRefused, parcelOpen, parcelSlot, parcelClose, parcelForgotten:
		panic(fmt.Sprintf("simnet: parcel of kind %d at a stream", p.kind))
	}
}

// orphan wakes pending calls after the connection has ended.
func (st *stream) orphan() {
	st.readAlarm.stop()
	st.writeAlarm.stop()
	st.wake()
}

// keep buffers data that arrived, and reuses the space of data that was already read.
func (st *stream) keep(data []byte) {
	if st.at > 0 && len(st.buffered)+len(data) > cap(st.buffered) {
		st.buffered, st.at = st.buffered[:copy(st.buffered, st.buffered[st.at:])], 0
	}
	st.buffered = append(st.buffered, data...)
}

// fail ends each direction that has not ended cleanly.
func (st *stream) fail(err error) {
	if !st.ended {
		st.readErr, st.buffered, st.at = err, nil, 0
	}
	if !st.finished {
		st.writeErr = err
	}
	st.wake()
	st.retire()
}

func (st *stream) isOver() bool {
	return (st.drained || st.noticed) && (st.finished || st.writeErr != nil)
}

// retire forgets the stream when both directions are over. The peer may then open another one.
func (st *stream) retire() {
	if !st.isOver() {
		return
	}
	if _, known := st.side.streams[st.id]; !known {
		return
	}
	delete(st.side.streams, st.id)
	st.readAlarm.stop()
	st.writeAlarm.stop()
	if !st.opener {
		st.side.send(nil, parcel{kind: parcelSlot})
	}
}
