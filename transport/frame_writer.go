package transport

import (
	"context"
	"fmt"
	"io"
	"sync"

	"google.golang.org/protobuf/proto"
)

// FrameWriter collects frames from many goroutines and writes them from one at a time. Frames that
// are enqueued during a Write go out together in the next one. Frames leave in the order in which
// they were accepted, so the frames of one goroutine keep their order.
//
// After the first error of dst, every later call returns that error. All methods may be called from
// any goroutine.
type FrameWriter struct {
	dst   io.Writer
	limit int
	// pool runs task, the method value of run, whenever there is work. ownPool is set if no other writer uses the pool.
	pool    *WorkerPool
	ownPool bool
	task    func()
	// writing is the buffer that was written last.
	writing []byte
	// done is closed after the last write.
	done chan struct{}

	mu      sync.Mutex
	pending []byte
	// err is the reason why no more frames are accepted. failed means that pending frames must not
	// be written either.
	err    error
	failed bool
	// running is set while the pool has the task, and forever after the last write.
	running bool
	// smallWrites counts consecutive writes for which the buffer was far too large.
	smallWrites int
	// held is called with each change in the number of bytes that are pending or being written.
	held func(change int)
}

// NewFrameWriter starts a writer to dst. It accepts a frame while fewer than limit bytes are
// pending, so it holds at most limit bytes and one frame in addition to the data being written. The
// caller must end it with Close or Fail. A blocked Write ends only when dst ends.
func NewFrameWriter(dst io.Writer, limit int) *FrameWriter {
	return NewCountedWriter(dst, limit, func(int) {})
}

// NewCountedWriter is like NewFrameWriter, and also calls held whenever the number of bytes that the
// writer holds changes: those that are pending and those being written. held must return quickly.
func NewCountedWriter(dst io.Writer, limit int, held func(change int)) *FrameWriter {
	// One packet of responses often wakes several goroutines that will enqueue frames. The scheduler runs the writing goroutine
	// before them, because it was woken last. Yielding lets them add their frames to the same Write, and thus to the same packet.
	w := (&WorkerPool{Yields: true}).NewWriter(dst, limit, held)
	w.ownPool = true
	return w
}

// NewWriter is like NewCountedWriter for a writer that has no goroutine of its own.
func (p *WorkerPool) NewWriter(dst io.Writer, limit int, held func(change int)) *FrameWriter {
	if limit <= 0 {
		panic(fmt.Sprintf("transport: write queue limit %d is not positive", limit))
	}
	w := &FrameWriter{dst: dst, limit: limit, pool: p, done: make(chan struct{}), held: held}
	w.task = w.run
	return w
}

// TryEnqueue accepts payload as a frame, or returns ErrFull immediately. The caller may reuse
// payload afterwards.
func (w *FrameWriter) TryEnqueue(payload []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.admit(); err != nil {
		return err
	}
	w.put(payload)
	return nil
}

// TryEnqueueMessage accepts m as a frame, or returns ErrFull immediately.
func (w *FrameWriter) TryEnqueueMessage(m proto.Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.admit(); err != nil {
		return err
	}
	return w.putMessage(m, nil /* eager */)
}

// EagerWriter is a Stream that can write without blocking. A transport need not offer this.
type EagerWriter interface {
	// TryWrite writes all of p or nothing, and reports which. It leaves errors to the next Write.
	TryWrite(p []byte) bool
}

// TrySendMessage is TryEnqueueMessage for a caller who expects no other frames that could share the write. If the writer is idle and
// dst is an EagerWriter, no other goroutine has to wake up.
func (w *FrameWriter) TrySendMessage(m proto.Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.admit(); err != nil {
		return err
	}
	eager, _ := w.dst.(EagerWriter)
	return w.putMessage(m, eager)
}

// Close stops accepting frames. It returns when all accepted frames were written, or with the first
// error of the writer. If ctx ends first, Close drops the pending frames and returns the context's
// cause. It does not close dst.
func (w *FrameWriter) Close(ctx context.Context) error {
	w.Shutdown()
	select {
	case <-w.done:
	case <-ctx.Done():
		w.stop(context.Cause(ctx), true /* failed */)
		return context.Cause(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed {
		return w.err
	}
	return nil
}

// Shutdown is Close without waiting: Done says when the accepted frames were written.
func (w *FrameWriter) Shutdown() { w.stop(ErrClosed, false /* failed */) }

// Fail drops the pending frames and makes every later call return err, unless an earlier error
// exists. It does not wait for a running Write.
func (w *FrameWriter) Fail(err error) { w.stop(err, true /* failed */) }

// Done returns a channel that is closed when the writer has stopped: after Close, Fail or an error.
func (w *FrameWriter) Done() <-chan struct{} { return w.done }

// Err returns nil while the writer accepts frames, and afterwards the reason why it does not.
func (w *FrameWriter) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Pending returns the number of bytes that wait to be written, without those of a running Write.
func (w *FrameWriter) Pending() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.pending)
}

func (w *FrameWriter) admit() error {
	if w.err != nil {
		return w.err
	}
	if len(w.pending) >= w.limit {
		return ErrFull
	}
	return nil
}

func (w *FrameWriter) put(payload []byte) {
	before := len(w.pending)
	w.pending = AppendFrame(w.pending, payload)
	w.held(len(w.pending) - before)
	w.signal()
}

func (w *FrameWriter) putMessage(m proto.Message, eager EagerWriter) error {
	pending, err := AppendMessage(w.pending, m)
	if err != nil {
		return err
	}
	if eager != nil && !w.running && eager.TryWrite(pending) {
		w.pending = pending[:0]
		return nil
	}
	before := len(w.pending)
	w.pending = pending
	w.held(len(w.pending) - before)
	w.signal()
	return nil
}

func (w *FrameWriter) signal() {
	if !w.running {
		w.running = true
		w.pool.Go(w.task)
	}
}

func (w *FrameWriter) stop(err error, failed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	if failed && !w.failed {
		w.failed = true
		w.held(-len(w.pending))
		w.pending = nil
		if w.err == ErrClosed { //nolint:errorlint // exactly the sentinel: Close was called first but did not finish
			w.err = err
		}
	}
	w.signal()
}

// run writes until nothing is pending. It swaps two buffers: one collects frames while the other is written.
func (w *FrameWriter) run() {
	for {
		taken, last := w.take()
		if len(taken) > 0 {
			_, err := w.dst.Write(taken)
			w.held(-len(taken))
			if err != nil {
				w.stop(err, true /* failed */)
				break
			}
		}
		if last {
			break
		}
		if len(taken) == 0 {
			return
		}
	}
	if w.ownPool {
		w.pool.Close()
	}
	close(w.done)
}

// take returns the pending bytes, and reuses the buffer that was written last. last reports that no
// more bytes will follow. If it returns neither, the next frame starts run again.
func (w *FrameWriter) take() (taken []byte, last bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	written := w.writing
	switch {
	case cap(written) <= keptBuffer || len(written) > keptBuffer:
		w.smallWrites = 0
	case w.smallWrites < smallWritesBeforeShrink:
		w.smallWrites++
	default:
		written = nil
	}
	taken, w.pending = w.pending, written[:0]
	w.writing, w.running = taken, len(taken) > 0 || w.err != nil
	return taken, w.err != nil
}
