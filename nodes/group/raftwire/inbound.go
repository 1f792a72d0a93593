package raftwire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/nodes/peers"
	"lockstep/transport"
)

// newStreamHandler adapts serve to a peers.StreamHandler. Closing the transport resets the stream
// and cancels the context.
func (t *Transport) newStreamHandler(serve func(context.Context, *peers.InboundStream) error) peers.StreamHandler {
	return func(ctx context.Context, in *peers.InboundStream) {
		defer in.Stream.Reset()
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(t.ctx, func() {
			cancel(ErrStopped)
			in.Stream.Reset()
		})()
		if err := serve(ctx, in); err != nil {
			t.logStreamError(in, err)
		}
	}
}

// serveRaftStream serves the requests of a stream in order. It keeps reading while Raft is busy, so that the
// appends that arrive during one sync share the next.
func (t *Transport) serveRaftStream(ctx context.Context, in *peers.InboundStream) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	queue := make(chan queuedRequest, 1)
	go func() { cancel(t.readRequests(ctx, in, queue)) }()
	// Reuse these across requests to avoid allocating for each append.
	responses := make(chan raft.RPCResponse, 1)
	var frame []byte
	for {
		var next queuedRequest
		select {
		case next = <-queue:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		stopReports := t.reportPendingVote(in.Stream, next.request)
		response, err := t.dispatcher.dispatch(ctx, next.request, responses)
		stopReports()
		if err != nil {
			return context.Cause(ctx) // nil if the request was too late, which is routine
		}
		frame = endFrame(encodeReply(beginFrame(frame[:0]), response))
		if next.hasPaddingFrame {
			frame = prependPadding(frame)
		}
		if next.frameCount > 1 {
			frame = bytes.Repeat(frame, next.frameCount)
		}
		if err := writeFrame(in.Stream, frame, t.deadlineAfter(t.cfg.CallTimeout)); err != nil {
			return err
		}
	}
}

// readRequests sends the stream's requests to queue until the stream fails or ctx is canceled.
func (t *Transport) readRequests(ctx context.Context, in *peers.InboundStream, queue chan queuedRequest) error {
	node := []byte(in.Hello.GetFromNode())
	for {
		received, err := in.FrameReader.Read()
		isPadded := err == nil && peers.IsPaddingFrame(received)
		if isPadded {
			received, err = in.FrameReader.Read()
		}
		if err != nil {
			return err
		}
		request, err := decodeRequest(received, node)
		if err == nil {
			err = t.checkTermPlausible(in.Hello.GetFromNode(), requestTerm(request))
		}
		if err == nil {
			err = enqueueRequest(ctx, queue, queuedRequest{request: request, hasPaddingFrame: isPadded, frameCount: 1, byteCount: len(received)})
		}
		if err != nil {
			return err
		}
	}
}

func (t *Transport) serveSnapshotStream(ctx context.Context, in *peers.InboundStream) error {
	received, err := in.FrameReader.Read()
	if err != nil {
		return err
	}
	if len(received) == 0 || messageType(received[0]) != msgInstallSnapshot {
		return fmt.Errorf("%w: a bulk stream must begin with a snapshot header", errMalformed)
	}
	request, err := decodeInstallSnapshot(received[1:], []byte(in.Hello.GetFromNode()))
	if err == nil {
		err = t.checkTermPlausible(in.Hello.GetFromNode(), request.Term)
	}
	if err != nil {
		return err
	}
	data := &snapshotReader{stream: in.Stream, frames: in.FrameReader, remainingBytes: request.Size, transport: t}
	response, discarded, err := t.dispatcher.installSnapshot(ctx, request, data)
	if err != nil {
		return err
	}
	t.counters.snapshotsReceived.Add(1)
	if discarded {
		t.counters.snapshotsDiscarded.Add(1)
	}
	if err := writeFrame(in.Stream, endFrame(encodeReply(beginFrame(nil), response)), t.deadlineAfter(t.cfg.CallTimeout)); err != nil {
		return err
	}
	// Resetting the stream now could discard the response. The sender resets it after reading the response.
	in.Stream.SetReadDeadline(t.deadlineAfter(t.cfg.CallTimeout))
	in.FrameReader.Read()
	return nil
}

// logStreamError logs why a peer's stream was closed, unless the reason is routine.
func (t *Transport) logStreamError(in *peers.InboundStream, err error) {
	if errors.Is(err, errMalformed) || errors.Is(err, transport.ErrFrameTooLarge) {
		t.counters.malformedStreams.Add(1)
		t.logger.Error("received a malformed message from peer; closing stream",
			"peer", in.Hello.GetFromNode(), "purpose", in.Stream.Purpose(), "error", err)
		return
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, transport.ErrStreamReset) {
		t.logger.Debug("raft stream closed", "peer", in.Hello.GetFromNode(), "error", err)
	}
}

// snapshotReader reads a snapshot's data: a sequence of frames that ends with an empty one.
type snapshotReader struct {
	transport      *Transport
	stream         transport.Stream
	frames         *transport.FrameReader
	remainingBytes int64
	chunk          []byte
	err            error
}

// Read implements io.Reader. It returns io.EOF after the terminating empty frame, and a different
// error if the snapshot is truncated.
func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.chunk) == 0 && r.err == nil {
		r.chunk, r.err = r.readChunk()
	}
	if len(r.chunk) == 0 {
		return 0, r.err
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

func (r *snapshotReader) readChunk() ([]byte, error) {
	if err := r.stream.SetReadDeadline(r.transport.deadlineAfter(r.transport.cfg.SnapshotChunkTimeout)); err != nil {
		return nil, err
	}
	chunk, err := r.frames.Read()
	switch {
	case errors.Is(err, io.EOF):
		return nil, io.ErrUnexpectedEOF
	case err != nil:
		return nil, err
	case len(chunk) == 0 && r.remainingBytes == 0:
		return nil, io.EOF
	case len(chunk) == 0:
		return nil, fmt.Errorf("%w: %d bytes of the snapshot are missing", errMalformed, r.remainingBytes)
	case int64(len(chunk)) > r.remainingBytes:
		return nil, fmt.Errorf("%w: the snapshot is longer than announced", errMalformed)
	}
	r.remainingBytes -= int64(len(chunk))
	return chunk, nil
}

func (t *Transport) deadlineAfter(d time.Duration) time.Time { return t.clock.Now().Add(d) }
