package transport

import (
	"context"
	"fmt"
	"io"
	"sync"

	"google.golang.org/protobuf/proto"
)

// FrameWriter batches frames from multiple goroutines. Frames enqueued during a Write are sent
// together in the next one, in the order they were enqueued.
//
// Once a write fails, all later calls return the same error. It is safe for concurrent use.
type FrameWriter struct {
	dst             io.Writer
	maxPendingBytes int
	// workerPool runs writeLoopFunc whenever there are frames to write. writeLoopFunc stores w.writeLoop to avoid
	// allocating it each time.
	workerPool    *WorkerPool
	ownsPool      bool
	writeLoopFunc func()
	lastWriteBuf  []byte
	// doneCh is closed after the last write.
	doneCh chan struct{}

	mu         sync.Mutex
	pendingBuf []byte
	// err is set once the writer stops accepting frames. If failed is also set, pending frames are discarded.
	err    error
	failed bool
	// isWriteScheduled is set while the task is queued or executing. It remains set after the final write.
	isWriteScheduled bool
	// smallWriteCount counts consecutive writes that used a buffer larger than maxRetainedBuffer
	// without needing it.
	smallWriteCount int
	// onBufferedChange is called with each change in the number of bytes that are pending or being written.
	onBufferedChange func(change int)
}

// NewFrameWriter returns a FrameWriter for dst. It accepts frames while fewer than limit bytes are
// pending, so the queue can exceed limit by one frame. The caller must call Close or Fail, and must
// close dst to interrupt a blocked Write.
func NewFrameWriter(dst io.Writer, limit int) *FrameWriter {
	return NewMeteredWriter(dst, limit, func(int) {})
}

// NewMeteredWriter is like NewFrameWriter, but calls onChange whenever the number of buffered bytes
// changes. The count includes any write in progress. onChange must not block.
func NewMeteredWriter(dst io.Writer, limit int, onChange func(change int)) *FrameWriter {
	// One incoming packet often wakes several goroutines that each enqueue a frame. The scheduler would run the
	// writer first, since it was woken last. Yielding lets the other frames join the same Write and packet.
	w := (&WorkerPool{YieldBeforeWork: true}).NewWriter(dst, limit, onChange)
	w.ownsPool = true
	return w
}

// NewWriter is like NewMeteredWriter, but the writer runs on the pool's goroutines.
func (p *WorkerPool) NewWriter(dst io.Writer, limit int, onChange func(change int)) *FrameWriter {
	if limit <= 0 {
		panic(fmt.Sprintf("transport: write queue limit %d is not positive", limit))
	}
	w := &FrameWriter{dst: dst, maxPendingBytes: limit, workerPool: p, doneCh: make(chan struct{}), onBufferedChange: onChange}
	w.writeLoopFunc = w.writeLoop
	return w
}

// TryEnqueue queues payload as a frame, or returns ErrQueueFull if the queue is full. The caller may reuse
// payload afterward.
func (w *FrameWriter) TryEnqueue(payload []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.checkCanEnqueue(); err != nil {
		return err
	}
	w.enqueuePayload(payload)
	return nil
}

// TryEnqueueMessage queues m as a frame, or returns ErrQueueFull if the queue is full.
func (w *FrameWriter) TryEnqueueMessage(m proto.Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.checkCanEnqueue(); err != nil {
		return err
	}
	return w.enqueueMessage(m, nil /* direct */)
}

// NonBlockingWriter is an optional interface for streams.
type NonBlockingWriter interface {
	// TryWrite either writes all of p and returns true, or writes nothing. Errors are reported by the next Write.
	TryWrite(p []byte) bool
}

// TrySendMessage is like TryEnqueueMessage, for use when batching is unlikely to help. If the writer
// is idle and dst is a NonBlockingWriter, it writes directly and avoids a goroutine wakeup.
func (w *FrameWriter) TrySendMessage(m proto.Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.checkCanEnqueue(); err != nil {
		return err
	}
	direct, _ := w.dst.(NonBlockingWriter)
	return w.enqueueMessage(m, direct)
}

// Close stops accepting frames and waits until the queue is flushed or a write fails. If ctx is
// canceled first, it drops the pending frames and returns the context's cause. It does not close dst.
func (w *FrameWriter) Close(ctx context.Context) error {
	w.Shutdown()
	select {
	case <-w.doneCh:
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

// Shutdown is like Close, but does not wait. Use Done to wait for the flush.
func (w *FrameWriter) Shutdown() { w.stop(ErrClosed, false /* failed */) }

// Fail drops the pending frames and makes every later call return err, unless an earlier error
// exists. It does not wait for a running Write.
func (w *FrameWriter) Fail(err error) { w.stop(err, true /* failed */) }

// Done returns a channel that is closed when the writer has stopped: after Close, Fail or an error.
func (w *FrameWriter) Done() <-chan struct{} { return w.doneCh }

// Err returns the error that stopped the writer, or nil if it is still accepting frames.
func (w *FrameWriter) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// PendingBytes returns the number of queued bytes, excluding any Write in progress.
func (w *FrameWriter) PendingBytes() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.pendingBuf)
}

func (w *FrameWriter) checkCanEnqueue() error {
	if w.err != nil {
		return w.err
	}
	if len(w.pendingBuf) >= w.maxPendingBytes {
		return ErrQueueFull
	}
	return nil
}

func (w *FrameWriter) enqueuePayload(payload []byte) {
	before := len(w.pendingBuf)
	w.pendingBuf = AppendFrame(w.pendingBuf, payload)
	w.onBufferedChange(len(w.pendingBuf) - before)
	w.scheduleWrite()
}

func (w *FrameWriter) enqueueMessage(m proto.Message, direct NonBlockingWriter) error {
	pending, err := AppendMessage(w.pendingBuf, m)
	if err != nil {
		return err
	}
	if direct != nil && !w.isWriteScheduled && direct.TryWrite(pending) {
		w.pendingBuf = pending[:0]
		return nil
	}
	before := len(w.pendingBuf)
	w.pendingBuf = pending
	w.onBufferedChange(len(w.pendingBuf) - before)
	w.scheduleWrite()
	return nil
}

func (w *FrameWriter) scheduleWrite() {
	if !w.isWriteScheduled {
		w.isWriteScheduled = true
		w.workerPool.Go(w.writeLoopFunc)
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
		w.onBufferedChange(-len(w.pendingBuf))
		w.pendingBuf = nil
		if w.err == ErrClosed { //nolint:errorlint // only an unfinished Close sets the unwrapped error
			w.err = err
		}
	}
	w.scheduleWrite()
}

// writeLoop writes until nothing is pending. It swaps two buffers: one collects frames while the other is written.
func (w *FrameWriter) writeLoop() {
	for {
		batch, last := w.swapBuffers()
		if len(batch) > 0 {
			_, err := w.dst.Write(batch)
			w.onBufferedChange(-len(batch))
			if err != nil {
				w.stop(err, true /* failed */)
				break
			}
		}
		if last {
			break
		}
		if len(batch) == 0 {
			return
		}
	}
	if w.ownsPool {
		w.workerPool.Close()
	}
	close(w.doneCh)
}

// swapBuffers returns the pending bytes. last is true if the writer has stopped. If there is nothing to
// do, the writer goes idle until the next frame.
func (w *FrameWriter) swapBuffers() (batch []byte, last bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	written := w.lastWriteBuf
	switch {
	case cap(written) <= maxRetainedBuffer || len(written) > maxRetainedBuffer:
		w.smallWriteCount = 0
	case w.smallWriteCount < smallWritesBeforeShrink:
		w.smallWriteCount++
	default:
		written = nil
	}
	batch, w.pendingBuf = w.pendingBuf, written[:0]
	w.lastWriteBuf, w.isWriteScheduled = batch, len(batch) > 0 || w.err != nil
	return batch, w.err != nil
}
