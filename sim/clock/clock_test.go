package clock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/sim/sandbox"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

func runWithHostClocks(t *testing.T, rate int64, test func(t *testing.T, h *Host, c clocks.Clocks)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := NewHost(NewTrueClock(), rate, time.Hour)
		test(t, h, h.Clocks(sandbox.New()))
	})
}

func sleep(d time.Duration) { time.Sleep(d) } //nolint:forbidigo // virtual time

func TestClockRate(t *testing.T) {
	runWithHostClocks(t, 1_010_000, func(t *testing.T, h *Host, c clocks.Clocks) {
		mono, boot, wall := c.Mono.Now(), c.Boot(), c.Wall()
		sleep(100 * time.Second)
		assert.Equal(t, 101*time.Second, c.Mono.Since(mono))
		assert.Equal(t, 101*time.Second, c.Boot()-boot)
		assert.Equal(t, 101*time.Second, c.Wall().Sub(wall))
		h.SetRate(NominalRatePPM / 2)
		assert.Equal(t, 101*time.Second, c.Mono.Since(mono), "it does not jump")
		sleep(100 * time.Second)
		assert.Equal(t, 151*time.Second, c.Mono.Since(mono))
	})
}

func TestSuspendAndWallClockJump(t *testing.T) {
	runWithHostClocks(t, NominalRatePPM, func(t *testing.T, h *Host, c clocks.Clocks) {
		mono, boot, wall := c.Mono.Now(), c.Boot(), c.Wall()
		h.Suspend()
		sleep(10 * time.Second)
		h.Resume()
		assert.Zero(t, c.Mono.Since(mono))
		assert.Equal(t, 10*time.Second, c.Boot()-boot)
		assert.Equal(t, 10*time.Second, c.Wall().Sub(wall))
		h.JumpWallClock(-time.Minute)
		assert.Equal(t, -50*time.Second, c.Wall().Sub(wall))
		assert.Zero(t, c.Mono.Since(mono))
	})
}

// Timers must fire on time even if the clock rate changes.
func TestTimersFollowRateChanges(t *testing.T) {
	runWithHostClocks(t, NominalRatePPM, func(t *testing.T, h *Host, c clocks.Clocks) {
		start := h.trueClock.Now()
		timer := c.Mono.NewTimer(10 * time.Second)
		sleep(time.Second)
		h.SetRate(3 * NominalRatePPM)
		firedAt := <-timer.Chan()
		assert.InDelta(t, 4, (h.trueClock.Now() - start).Seconds(), 0.001)
		assert.GreaterOrEqual(t, firedAt.Sub(monoClockStart), 10*time.Second)
		start = h.trueClock.Now()
		done := make(chan struct{})
		c.Mono.AfterFunc(3*time.Second, func() { close(done) })
		<-done
		assert.InDelta(t, 1, (h.trueClock.Now() - start).Seconds(), 0.001)
	})
}

func TestTimerStopAndReset(t *testing.T) {
	runWithHostClocks(t, NominalRatePPM, func(t *testing.T, h *Host, c clocks.Clocks) {
		timer := c.Mono.NewTimer(time.Second)
		assert.True(t, timer.Stop())
		assert.False(t, timer.Stop())
		sleep(2 * time.Second)
		select {
		case <-timer.Chan():
			t.Fatal("a stopped timer fires")
		default:
		}
		assert.False(t, timer.Reset(time.Second))
		<-timer.Chan()
		assert.Equal(t, 3*time.Second, h.trueClock.Now().Truncate(time.Microsecond))
		ticker := c.Mono.NewTicker(time.Second)
		for range 3 {
			<-ticker.Chan()
		}
		assert.Equal(t, 6*time.Second, h.trueClock.Now().Truncate(time.Microsecond))
		ticker.Reset(2 * time.Second)
		<-ticker.Chan()
		assert.Equal(t, 8*time.Second, h.trueClock.Now().Truncate(time.Microsecond))
		ticker.Stop()
		c.Mono.Sleep(time.Second)
		assert.Equal(t, 9*time.Second, h.trueClock.Now().Truncate(time.Microsecond))
	})
}

type deadlineRecorder struct {
	transport.Stream
	readDeadline, writeDeadline time.Time
}

func (d *deadlineRecorder) SetReadDeadline(t time.Time) error  { d.readDeadline = t; return nil }
func (d *deadlineRecorder) SetWriteDeadline(t time.Time) error { d.writeDeadline = t; return nil }

type singleStreamNetwork struct {
	transport.Network
	transport.Conn
	stream transport.Stream
}

func (n singleStreamNetwork) Dial(context.Context, string) (transport.Conn, error) { return n, nil }
func (n singleStreamNetwork) OpenStream(context.Context, transport.StreamPurpose) (transport.Stream, error) {
	return n.stream, nil
}

func TestStreamDeadlinesUseSimulatedClock(t *testing.T) {
	runWithHostClocks(t, NominalRatePPM, func(t *testing.T, _ *Host, c clocks.Clocks) {
		inner := new(deadlineRecorder)
		conn, err := WithDeadlinesOnClock(singleStreamNetwork{stream: inner}, c.Mono).Dial(t.Context(), "")
		require.NoError(t, err)
		s, err := conn.OpenStream(t.Context(), transport.PurposeOps)
		require.NoError(t, err)
		require.NoError(t, s.SetReadDeadline(c.Mono.Now().Add(time.Second)))
		require.NoError(t, s.SetWriteDeadline(c.Mono.Now().Add(time.Minute)))
		assert.Equal(t, time.Second, time.Until(inner.readDeadline))  //nolint:forbidigo // virtual time
		assert.Equal(t, time.Minute, time.Until(inner.writeDeadline)) //nolint:forbidigo // as above
		require.NoError(t, s.SetReadDeadline(time.Time{}))
		assert.Zero(t, inner.readDeadline)
	})
}
