package sandbox

import (
	"context"
	"time"

	"lockstep/transport"
)

// GatedNetwork wraps a process's network. It calls Sandbox.WaitIfPaused before and after each operation, so a
// process that is paused during a Read only receives the data after it resumes.
type GatedNetwork struct {
	sandbox *sandboxWithIOHooks
	inner   transport.Network
}

type sandboxWithIOHooks struct {
	*Sandbox
	injectDelay func()
	// convertDeadline translates a stream deadline to the underlying network's clock.
	convertDeadline func(time.Time) time.Time
}

func (h *sandboxWithIOHooks) injectDelayAndWaitIfPaused() {
	h.WaitIfPaused()
	h.injectDelay()
	h.WaitIfPaused()
}

var (
	_ transport.Network  = (*GatedNetwork)(nil)
	_ transport.Listener = (*gatedListener)(nil)
	_ transport.Conn     = (*gatedConn)(nil)
	_ transport.Stream   = (*gatedStream)(nil)
)

// WrapNetwork wraps net so that its calls block while the process is paused. The delay hook is called
// before each write and after each read, and may sleep.
func (s *Sandbox) WrapNetwork(net transport.Network, delay func()) *GatedNetwork {
	return &GatedNetwork{sandbox: &sandboxWithIOHooks{s, delay, func(t time.Time) time.Time { return t }}, inner: net}
}

// ConvertDeadlines wraps net to convert stream deadlines. The wrapper never pauses calls.
func ConvertDeadlines(net transport.Network, convert func(time.Time) time.Time) *GatedNetwork {
	return &GatedNetwork{sandbox: &sandboxWithIOHooks{New(), func() {}, convert}, inner: net}
}

// Listen implements transport.Network.
func (n *GatedNetwork) Listen(address string) (transport.Listener, error) {
	n.sandbox.WaitIfPaused()
	l, err := n.inner.Listen(address)
	if err != nil {
		return nil, err
	}
	return &gatedListener{n.sandbox, l}, nil
}

// Dial implements transport.Network.
func (n *GatedNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	n.sandbox.WaitIfPaused()
	c, err := n.inner.Dial(ctx, address)
	return n.sandbox.wrapConn(c, err)
}

func (h *sandboxWithIOHooks) wrapConn(c transport.Conn, err error) (transport.Conn, error) {
	h.WaitIfPaused()
	if err != nil {
		return nil, err
	}
	return &gatedConn{h, c}, nil
}

type gatedListener struct {
	sandbox *sandboxWithIOHooks
	transport.Listener
}

// Accept implements transport.Listener.
func (l *gatedListener) Accept(ctx context.Context) (transport.Conn, error) {
	l.sandbox.WaitIfPaused()
	c, err := l.Listener.Accept(ctx)
	return l.sandbox.wrapConn(c, err)
}

// Close implements transport.Listener.
func (l *gatedListener) Close() error {
	l.sandbox.WaitIfPaused()
	return l.Listener.Close()
}

type gatedConn struct {
	sandbox *sandboxWithIOHooks
	transport.Conn
}

// OpenStream implements transport.Conn.
func (c *gatedConn) OpenStream(ctx context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	c.sandbox.WaitIfPaused()
	s, err := c.Conn.OpenStream(ctx, purpose)
	return c.sandbox.wrapStream(s, err)
}

// AcceptStream implements transport.Conn.
func (c *gatedConn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	c.sandbox.WaitIfPaused()
	s, err := c.Conn.AcceptStream(ctx)
	return c.sandbox.wrapStream(s, err)
}

// Close implements transport.Conn.
func (c *gatedConn) Close(reason string) error {
	c.sandbox.WaitIfPaused()
	return c.Conn.Close(reason)
}

func (h *sandboxWithIOHooks) wrapStream(s transport.Stream, err error) (transport.Stream, error) {
	h.WaitIfPaused()
	if err != nil {
		return nil, err
	}
	return &gatedStream{h, s}, nil
}

type gatedStream struct {
	sandbox *sandboxWithIOHooks
	transport.Stream
}

// Read implements io.Reader.
func (s *gatedStream) Read(p []byte) (int, error) {
	s.sandbox.WaitIfPaused()
	n, err := s.Stream.Read(p)
	s.sandbox.injectDelayAndWaitIfPaused()
	return n, err
}

// Write implements io.Writer.
func (s *gatedStream) Write(p []byte) (int, error) {
	s.sandbox.injectDelayAndWaitIfPaused()
	n, err := s.Stream.Write(p)
	s.sandbox.WaitIfPaused()
	return n, err
}

// CloseWrite implements transport.Stream.
func (s *gatedStream) CloseWrite() error {
	s.sandbox.WaitIfPaused()
	return s.Stream.CloseWrite()
}

// Reset implements transport.Stream.
func (s *gatedStream) Reset() {
	s.sandbox.WaitIfPaused()
	s.Stream.Reset()
}

// SetReadDeadline implements transport.Stream.
func (s *gatedStream) SetReadDeadline(t time.Time) error {
	s.sandbox.WaitIfPaused()
	return s.Stream.SetReadDeadline(s.sandbox.convertDeadline(t))
}

// SetWriteDeadline implements transport.Stream.
func (s *gatedStream) SetWriteDeadline(t time.Time) error {
	s.sandbox.WaitIfPaused()
	return s.Stream.SetWriteDeadline(s.sandbox.convertDeadline(t))
}

// Park implements transport.Parker. If the process is paused, the woken goroutine blocks in AcceptStream.
func (c *gatedConn) Park(ready func()) bool { return Park(c.Conn, ready) }

// Park implements transport.Parker. If the process is paused, the woken goroutine blocks in Read.
func (s *gatedStream) Park(ready func()) bool { return Park(s.Stream, ready) }

// Park calls inner.Park if inner implements transport.Parker.
func Park(inner any, ready func()) bool {
	parker, ok := inner.(transport.Parker)
	return ok && parker.Park(ready)
}

// TryWrite implements transport.NonBlockingWriter. It must not block, so it returns false if the process is
// paused or has crashed.
func (s *gatedStream) TryWrite(p []byte) bool {
	return !s.sandbox.IsPaused() && !s.sandbox.IsClosed() && TryWrite(s.Stream, p)
}

// TryWrite calls inner.TryWrite if inner implements transport.NonBlockingWriter.
func TryWrite(inner transport.Stream, p []byte) bool {
	eager, ok := inner.(transport.NonBlockingWriter)
	return ok && eager.TryWrite(p)
}
