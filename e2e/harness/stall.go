package harness

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// CPUStallMeter measures how long this process has been starved of CPU, so that tests can extend their
// time limits accordingly.
type CPUStallMeter struct {
	stalledNanos atomic.Int64
}

const stallProbeInterval = 10 * time.Millisecond

// StartCPUStallMeter starts a measurement that lasts until the test ends.
func StartCPUStallMeter(t testing.TB) *CPUStallMeter {
	t.Helper()
	p := new(CPUStallMeter)
	go func() {
		for t.Context().Err() == nil {
			began := time.Now()
			time.Sleep(stallProbeInterval)
			p.stalledNanos.Add(int64(max(time.Since(began)-2*stallProbeInterval, 0)))
		}
	}()
	return p
}

// TotalStall returns the total stall time so far. Other processes may have stalled just as long, but at
// different times.
func (m *CPUStallMeter) TotalStall() time.Duration { return time.Duration(m.stalledNanos.Load()) }

// Eventually polls until condition returns true. It limits attempts rather than elapsed time to
// tolerate a busy machine.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for range int(waitTimeout / pollInterval) {
		if condition() {
			return
		}
		time.Sleep(pollInterval)
	}
	require.Failf(t, "too slow", "%s did not happen in time", what)
}
