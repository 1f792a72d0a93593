package tcp

import "lockstep/transport"

var _ transport.Tapper = (*stream)(nil)

// tap is the state of transport.Tapper. It is guarded by conn.mu.
type tap struct {
	take func([]byte) int
	// open is set while a Read waits and has got nothing. running is set during take, and awaited if that Read has woken meanwhile.
	open, running, awaited bool
}

// Tap implements transport.Tapper.
func (s *stream) Tap(take func(p []byte) (n int)) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.tap.take = take
}

// throughTap returns what the tap leaves for the reader. It unlocks conn.mu meanwhile.
func (s *stream) throughTap(payload []byte) (rest []byte) {
	t, take := &s.tap, s.tap.take
	if !t.open {
		return payload
	}
	t.running = true
	s.conn.mu.Unlock()
	rest = payload[take(payload):]
	s.conn.mu.Lock()
	if t.awaited {
		s.reader.Signal()
	}
	t.open, t.running, t.awaited = len(rest) == 0, false, false
	if s.over {
		return nil
	}
	if len(rest) == 0 { // otherwise Read does this
		s.offerBytes()
	}
	return rest
}

// awaitBytes waits until something concerns the reader, and until the tap is idle.
func (s *stream) awaitBytes() {
	s.tap.open = s.tap.take != nil
	for s.reader.wait(s.conn.network.deps.Clock); s.tap.running; s.reader.Wait() {
		s.tap.awaited = true
	}
	s.tap.open = false
}
