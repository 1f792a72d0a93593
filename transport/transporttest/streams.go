package transporttest

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
)

func testByteOrdering(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	want := make([]byte, 3<<20)
	for i := range len(want) / 4 {
		binary.BigEndian.PutUint32(want[4*i:], uint32(i))
	}
	go func() {
		for rest, size := want, 1; len(rest) > 0; size = size*3%9973 + 1 {
			n, err := client.Write(rest[:min(size, len(rest))])
			if !assert.NoError(t, err) {
				return
			}
			rest = rest[n:]
		}
		assert.NoError(t, client.CloseWrite())
	}()
	got, err := io.ReadAll(server)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got))
}

func testFullDuplex(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	const size = 2 << 20
	var group sync.WaitGroup
	for _, s := range []transport.Stream{client, server} {
		group.Go(func() {
			_, err := s.Write(bytes.Repeat([]byte("x"), size))
			assert.NoError(t, err)
			assert.NoError(t, s.CloseWrite())
		})
		group.Go(func() {
			n, err := io.Copy(io.Discard, s)
			assert.NoError(t, err)
			assert.EqualValues(t, size, n)
		})
	}
	group.Wait()
}

func testStreamPurposes(t *testing.T, p *connectedFixture) {
	for _, purpose := range []transport.StreamPurpose{
		transport.PurposeRaft, transport.PurposeHeartbeat, transport.PurposeOps,
		transport.PurposeBulk, transport.PurposeWatch, 200,
	} {
		opened, err := p.clientConn.OpenStream(p.timeoutCtx, purpose)
		require.NoError(t, err)
		require.Equal(t, purpose, opened.Purpose())
		mustWrite(t, opened, "x")
		accepted, err := p.serverConn.AcceptStream(p.timeoutCtx)
		require.NoError(t, err)
		require.Equal(t, purpose, accepted.Purpose())
		require.Equal(t, "x", mustRead(t, accepted, 1))
	}
}

func testStreamVisibleAfterWrite(t *testing.T, p *connectedFixture) {
	_, err := p.clientConn.OpenStream(p.timeoutCtx, transport.PurposeBulk)
	require.NoError(t, err)
	second, err := p.clientConn.OpenStream(p.timeoutCtx, transport.PurposeWatch)
	require.NoError(t, err)
	mustWrite(t, second, "x")
	accepted, err := p.serverConn.AcceptStream(p.timeoutCtx)
	require.NoError(t, err)
	require.Equal(t, transport.PurposeWatch, accepted.Purpose())
}

func testEndOfStream(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	mustWrite(t, client, "last words")
	require.NoError(t, client.CloseWrite())
	require.NoError(t, client.CloseWrite(), "twice is fine")
	_, err := client.Write([]byte("more"))
	require.ErrorIs(t, err, transport.ErrClosed)

	all, err := io.ReadAll(server)
	require.NoError(t, err)
	require.Equal(t, "last words", string(all))
	require.Equal(t, io.EOF, readOneByte(server), "EOF must be permanent")

	mustWrite(t, server, "answer") // the other direction still works
	require.Equal(t, "answer", mustRead(t, client, 6))
	require.NoError(t, server.CloseWrite())
	require.Equal(t, io.EOF, readOneByte(client))
}

func testEmptyStream(t *testing.T, p *connectedFixture) {
	client, err := p.clientConn.OpenStream(p.timeoutCtx, transport.PurposeBulk)
	require.NoError(t, err)
	require.NoError(t, client.CloseWrite())
	server, err := p.serverConn.AcceptStream(p.timeoutCtx)
	require.NoError(t, err)
	require.Equal(t, transport.PurposeBulk, server.Purpose())
	require.Equal(t, io.EOF, readOneByte(server))
}

func testReadDeadline(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)

	require.NoError(t, server.SetReadDeadline(p.Clock.Now().Add(20*time.Millisecond)))
	require.ErrorIs(t, p.runWhileAdvancingClock(t, func() error { return readOneByte(server) }), os.ErrDeadlineExceeded)
	require.ErrorIs(t, readOneByte(server), os.ErrDeadlineExceeded, "until it is moved")

	require.NoError(t, server.SetReadDeadline(time.Time{}))
	mustWrite(t, client, "x")
	require.Equal(t, "x", mustRead(t, server, 1))

	blocked := make(chan error, 1)
	go func() { blocked <- readOneByte(server) }()
	require.NoError(t, server.SetReadDeadline(p.Clock.Now().Add(-time.Second)), "a blocked call sees it, too")
	require.ErrorIs(t, <-blocked, os.ErrDeadlineExceeded)
	mustWrite(t, server, "writing is unaffected")
}

func testWriteDeadline(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	require.NoError(t, client.SetWriteDeadline(p.Clock.Now().Add(100*time.Millisecond)))
	require.ErrorIs(t, p.runWhileAdvancingClock(t, func() error { return writeUntilError(client) }), os.ErrDeadlineExceeded)

	mustWrite(t, server, "reading is unaffected")
	mustRead(t, client, len("reading is unaffected"))

	require.NoError(t, client.SetWriteDeadline(time.Time{}))
	go func() { _, _ = io.Copy(io.Discard, server) }()
	require.NoError(t, writeOneByte(client))
}

func writeUntilError(s transport.Stream) error {
	chunk := make([]byte, 64<<10)
	for {
		if _, err := s.Write(chunk); err != nil {
			return err
		}
	}
}

func testResetMidFrame(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	frame := transport.AppendFrame(nil, []byte("whole"))
	mustWrite(t, client, string(frame)+string(frame[:6]))

	frames := transport.NewFrameReader(server, 100)
	got, err := frames.Read()
	require.NoError(t, err)
	require.Equal(t, "whole", string(got))
	client.Reset()
	_, err = frames.Read()
	require.ErrorIs(t, err, transport.ErrStreamReset)
	p.eventually(t, func() bool { return writeOneByte(server) != nil }, "the other direction is reset, too")
	require.ErrorIs(t, writeOneByte(server), transport.ErrStreamReset)

	require.ErrorIs(t, readOneByte(client), transport.ErrStreamReset)
	require.ErrorIs(t, writeOneByte(client), transport.ErrStreamReset)
	p.openStream(t) // the connection still works
}

// testResetWithDataInFlight checks that a partially sent frame is never read as a frame, and that other
// streams are not affected.
func testResetWithDataInFlight(t *testing.T, p *connectedFixture) {
	torn, tornServer := p.openStream(t)
	whole, wholeServer := p.openStream(t)
	frame := bytes.Repeat([]byte("frame"), 400_000)
	wrote := make(chan error, 2)
	for _, s := range []transport.Stream{torn, whole} {
		go func() {
			_, err := s.Write(transport.AppendFrame(nil, frame))
			wrote <- err
		}()
	}
	// Read the start of the frame. The rest cannot have been sent yet, because it exceeds the flow
	// control windows.
	mustRead(t, tornServer, transport.FrameHeaderSize+1000)
	torn.Reset()
	require.ErrorIs(t, <-wrote, transport.ErrStreamReset)
	_, err := transport.NewFrameReader(tornServer, len(frame)).Read()
	require.Error(t, err)

	got, err := transport.NewFrameReader(wholeServer, len(frame)).Read()
	require.NoError(t, err)
	require.True(t, bytes.Equal(frame, got))
	require.NoError(t, <-wrote)
}

func testResetByReader(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	mustWrite(t, client, "nobody wants this")
	server.Reset()
	p.eventually(t, func() bool { return writeOneByte(client) != nil }, "the writer notices")
	require.ErrorIs(t, writeOneByte(client), transport.ErrStreamReset)
	require.ErrorIs(t, readOneByte(client), transport.ErrStreamReset)
	require.ErrorIs(t, readOneByte(server), transport.ErrStreamReset)
	p.openStream(t)
}

func testResetUnblocksCalls(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	calls := []func() error{
		func() error { _, err := io.Copy(io.Discard, client); return err }, // data from writeUntilError may arrive first
		func() error { return writeUntilError(client) },
		func() error { return writeUntilError(server) },
	}
	results := make(chan error, len(calls))
	for _, call := range calls {
		go func() { results <- call() }()
	}
	server.Reset()
	server.Reset()
	for range calls {
		require.ErrorIs(t, <-results, transport.ErrStreamReset)
	}
}

func testResetBeforeFirstWrite(t *testing.T, p *connectedFixture) {
	for range 10 {
		s, err := p.clientConn.OpenStream(p.timeoutCtx, transport.PurposeBulk)
		require.NoError(t, err)
		s.Reset()
		require.ErrorIs(t, writeOneByte(s), transport.ErrStreamReset)
	}
	p.openStream(t)
}

func testHugeAndEmptyFrames(t *testing.T, p *connectedFixture) {
	client, server := p.openStream(t)
	sizes := []int{0, 1, 0, 0, 8 << 20, 0, 1 << 20, 100, 0}
	w := transport.NewFrameWriter(client, 16<<20)
	go func() {
		for i, size := range sizes {
			assert.NoError(t, w.TryEnqueue(bytes.Repeat([]byte{byte(i)}, size)))
		}
		assert.NoError(t, w.Close(p.timeoutCtx))
		assert.NoError(t, client.CloseWrite())
	}()
	frames := transport.NewFrameReader(server, 8<<20)
	for i, size := range sizes {
		got, err := frames.Read()
		require.NoError(t, err)
		require.True(t, bytes.Equal(bytes.Repeat([]byte{byte(i)}, size), got), "frame %d", i)
	}
	_, err := frames.Read()
	require.Equal(t, io.EOF, err)
}

// testSlowReaders fills unread streams in both directions and checks that other streams still work. It
// fills fewer streams toward the server, whose receive windows are smaller.
func testSlowReaders(t *testing.T, p *connectedFixture) {
	const slowDialers, slowAcceptors = 100, 12
	var stuck []transport.Stream
	for i := range slowDialers {
		client, server := p.openStream(t)
		stuck = append(stuck, server)
		if i < slowAcceptors {
			stuck = append(stuck, client)
		}
	}
	require.NoError(t, p.runWhileAdvancingClock(t, func() error {
		var filling sync.WaitGroup
		for _, s := range stuck {
			filling.Go(func() {
				assert.NoError(t, s.SetWriteDeadline(p.Clock.Now().Add(time.Second)))
				assert.ErrorIs(t, writeUntilError(s), os.ErrDeadlineExceeded)
			})
		}
		filling.Wait()
		return nil
	}))
	client, server := p.openStream(t)
	p.transferLargePayload(t, client, server)
	p.transferLargePayload(t, server, client)
}

// transferLargePayload sends 1 MiB over a stream, which is more than its flow control window.
func (f *connectedFixture) transferLargePayload(t *testing.T, from, to transport.Stream) {
	go func() {
		_, err := from.Write(make([]byte, 1<<20))
		assert.NoError(t, err)
		assert.NoError(t, from.CloseWrite())
	}()
	require.NoError(t, to.SetReadDeadline(f.Clock.Now().Add(time.Minute)))
	n, err := io.Copy(io.Discard, to)
	require.NoError(t, err)
	require.EqualValues(t, 1<<20, n)
}

// serveEcho echoes each stream until the connection ends.
func serveEcho(ctx context.Context, conn transport.Conn) {
	for {
		s, err := conn.AcceptStream(ctx)
		if err != nil {
			return
		}
		go func() {
			if _, err := io.Copy(s, s); err == nil {
				_ = s.CloseWrite()
			}
		}()
	}
}

func testThousandsOfStreams(t *testing.T, p *connectedFixture) {
	go serveEcho(p.timeoutCtx, p.serverConn)
	const count = 3000
	streams := make([]transport.Stream, count)
	for i := range streams { // all streams are open at once
		s, err := p.clientConn.OpenStream(p.timeoutCtx, transport.PurposeOps)
		require.NoError(t, err)
		_, err = s.Write(binary.BigEndian.AppendUint32(nil, uint32(i)))
		require.NoError(t, err)
		streams[i] = s
	}
	for _, s := range streams {
		require.NoError(t, s.CloseWrite())
	}
	for i, s := range streams {
		got, err := io.ReadAll(s)
		require.NoError(t, err)
		require.Equal(t, binary.BigEndian.AppendUint32(nil, uint32(i)), got)
	}
}

func testConcurrentOpen(t *testing.T, p *connectedFixture) {
	go serveEcho(p.timeoutCtx, p.serverConn)
	go serveEcho(p.timeoutCtx, p.clientConn)
	var group sync.WaitGroup
	for _, conn := range []transport.Conn{p.clientConn, p.serverConn} {
		for i := range 50 {
			group.Go(func() {
				s, err := conn.OpenStream(p.timeoutCtx, transport.PurposeOps)
				if !assert.NoError(t, err) {
					return
				}
				_, err = s.Write([]byte{byte(i)})
				assert.NoError(t, err)
				assert.NoError(t, s.CloseWrite())
				got, err := io.ReadAll(s)
				assert.NoError(t, err)
				assert.Equal(t, []byte{byte(i)}, got)
			})
		}
	}
	group.Wait()
}

const smallStreamLimit = 3

func testStreamLimit(t *testing.T, p *connectedFixture) {
	var clients, servers []transport.Stream
	for range smallStreamLimit {
		client, server := p.openStream(t)
		clients, servers = append(clients, client), append(servers, server)
	}
	short, cancel := context.WithCancel(p.timeoutCtx)
	rejected := runAsync(func() (any, error) { return p.clientConn.OpenStream(short, transport.PurposeOps) })
	cancel()
	require.ErrorIs(t, <-rejected, context.Canceled)

	opened := runAsync(func() (any, error) { return p.clientConn.OpenStream(p.timeoutCtx, transport.PurposeOps) })
	require.NoError(t, clients[0].CloseWrite())
	require.NoError(t, servers[0].CloseWrite())
	require.Equal(t, io.EOF, readOneByte(servers[0]))
	require.Equal(t, io.EOF, readOneByte(clients[0]))
	require.NoError(t, <-opened, "a closed stream must free its slot")

	clients[1].Reset()
	require.ErrorIs(t, readOneByte(servers[1]), transport.ErrStreamReset)
	p.openStream(t)
}
