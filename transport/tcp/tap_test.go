package tcp

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
)

// tapped returns the peer's first stream, and its frames.
func (w *wire) tapped(take func([]byte) bool) (transport.Stream, *transport.FrameReader) {
	go func() { _, _ = io.Copy(io.Discard, w.far) }()
	w.say(opening(1)...)
	s, err := w.AcceptStream(w.ctx)
	require.NoError(w.t, err)
	frames := transport.NewFrameReader(s, 100)
	frames.Tap(take)
	return s, frames
}

// data lets that stream receive the parts. Its reader waits before them, and cannot run between them.
func (w *wire) data(parts ...[]byte) {
	synctest.Wait()
	defer synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range parts {
		require.NoError(w.t, w.streams[1].receive(header{kindData, 1, uint32(len(p))}, p))
	}
}

// The payloads are zeroes, so any part of one looks like a frame.
func TestTapAndReadGetEachFrameOnceAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, random := newWire(t), rand.New(rand.NewPCG(1, 2))
		var want, got []int
		taken := 0
		_, frames := w.tapped(func(payload []byte) bool {
			if len(payload)%3 == 1 {
				return false
			}
			got, taken = append(got, len(payload)), taken+1
			return true
		})
		go func() {
			for payload, err := frames.Read(); err == nil; payload, err = frames.Read() {
				got = append(got, len(payload))
			}
		}()
		var all bytes.Buffer
		for i := range 5000 {
			want = append(want, random.IntN(9))
			all.Write(transport.AppendFrame(nil, make([]byte, want[i])))
		}
		for all.Len() > 0 {
			w.data(all.Next(1+random.IntN(20)), all.Next(1+random.IntN(20)))
		}
		require.Equal(t, want, got)
		require.Greater(t, taken, 100)
	})
}

func TestTapGivesCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire(t)
		_, frames := w.tapped(func([]byte) bool { return true })
		go func() { _, _ = frames.Read() }()
		for range 3 * clientWindow / 100 {
			w.data(transport.AppendFrame(nil, make([]byte, 100)))
		}
		require.NoError(t, w.ctx.Err())
	})
}

// A client takes up another connection when its reader has returned. No frame of the old one may be applied after that.
func TestReadDoesNotReturnDuringItsTap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, goOn, ended := newWire(t), make(chan bool), make(chan error, 1)
		s, frames := w.tapped(func([]byte) bool { return <-goOn })
		go func() {
			_, err := frames.Read()
			ended <- err
		}()
		synctest.Wait()
		w.say(header{kindData, 1, transport.FrameHeader})
		s.Reset()
		synctest.Wait()
		require.Empty(t, ended)
		goOn <- true
		require.ErrorIs(t, <-ended, transport.ErrReset)
	})
}
