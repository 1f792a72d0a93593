package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// linkLeakingTarget never restores a link, simulating a fault that does not clean up.
type linkLeakingTarget struct{ *fakeTarget }

func (linkLeakingTarget) RestoreLink(string, string) error { return nil }

// strayResumeTarget simulates a fault that resumes a process it never paused.
type strayResumeTarget struct{ *fakeTarget }

func (s strayResumeTarget) RestoreLink(from, to string) error {
	_ = s.Resume("n1")
	return s.fakeTarget.RestoreLink(from, to)
}

// TestFakeDetectsBadCleanup verifies that missing and spurious cleanup are both detected.
func TestFakeDetectsBadCleanup(t *testing.T) {
	for name, c := range map[string]struct {
		target   func(f *fakeTarget) fault.Target
		detected bool
	}{
		"leaky":  {func(f *fakeTarget) fault.Target { return linkLeakingTarget{f} }, true},
		"clumsy": {func(f *fakeTarget) fault.Target { return strayResumeTarget{f} }, true},
		"sound":  {func(f *fakeTarget) fault.Target { return f }, false},
	} {
		var target *fakeTarget
		inVirtualTime(t, func() {
			target = newFakeTarget(plan.DefaultSettings(), 1)
			n := New(plan.Plan{Settings: plan.DefaultSettings(), Faults: []plan.Fault{
				{ID: 1, StartAt: time.Second, Duration: time.Second, Effect: fault.NewEffect("partition shape=isolate")},
			}}, c.target(target), recorderFunc(func(history.Event) {}))
			assert.NoError(t, n.InjectFaults(context.Background()))
		})
		require.Equal(t, c.detected, len(target.activeEffects())+len(target.invalidCalls) > 0, name)
	}
}
