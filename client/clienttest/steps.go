package clienttest

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/client"
	"lockstep/nodes/nodestest"
)

// faultStepDuration is both the holder's network latency and the duration of one SimulateWork call.
const faultStepDuration = 10 * time.Millisecond

// Fault is a failure that [InjectAtEachStep] injects.
type Fault string

// The faults injected by InjectAtEachStep. The holder is expected to keep its locks through
// FaultKillLeader and FaultLoseMessage.
const (
	FaultKillHolder   Fault = "holder killed"
	FaultFreezeHolder Fault = "holder frozen"
	FaultKillLeader   Fault = "leader killed"
	FaultLoseMessage  Fault = "message lost"
)

// FaultTrial is a single test run on a new cluster, with one fault injected at one step.
type FaultTrial struct {
	*Cluster
	Fault Fault
	// Holder is the client affected by the fault.
	Holder, HealthyClient *client.Client

	holderHost string
	faultStep  int
	// holderStoppedCh is closed when the holder is killed or frozen. othersDoneCh is closed when the
	// other clients have finished.
	holderStoppedCh, othersDoneCh chan struct{}
	// hasMoreSteps is set if the holder was still running when the fault was injected.
	hasMoreSteps bool
}

// InjectAtEachStep runs test in virtual time for every combination of fault and holder step. A step is a
// request, a response, or a call to FaultTrial.SimulateWork. The test must call FaultTrial.Run once.
func InjectAtEachStep(t *testing.T, test func(*testing.T, *FaultTrial)) {
	for _, fault := range []Fault{FaultKillHolder, FaultFreezeHolder, FaultKillLeader, FaultLoseMessage} {
		for step, more := 0, true; more && !t.Failed(); step++ {
			trial := &FaultTrial{Fault: fault, faultStep: step}
			t.Run(fmt.Sprintf("%s at step %d", fault, step), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					trial.start(t)
					test(t, trial)
				})
			})
			more = trial.hasMoreSteps
		}
	}
}

func (f *FaultTrial) start(t *testing.T) {
	f.Cluster = Start(t, nodestest.Config{})
	f.AwaitLeader()
	f.Holder, f.holderHost = f.Connect(t)
	f.HealthyClient, _ = f.Connect(t)
	f.holderStoppedCh, f.othersDoneCh = make(chan struct{}), make(chan struct{})
	f.Sleep(time.Second) // let both clients find the leader
	for _, node := range f.Names() {
		f.Net().SetLatency(f.holderHost, node, faultStepDuration)
		f.Net().SetLatency(node, f.holderHost, faultStepDuration)
	}
}

// Sleep waits for d on the cluster's clock.
func (c *Cluster) Sleep(d time.Duration) { <-c.Clocks().Mono.After(d) }

// Run starts holder, injects the fault, and calls others. It then resumes the holder if it was frozen
// and waits for it to return. Both functions get a context with a two-minute timeout.
func (f *FaultTrial) Run(holder, others func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	holderDone := make(chan struct{})
	go func() {
		defer close(holderDone)
		holder(ctx)
	}()
	f.Sleep(time.Duration(f.faultStep)*faultStepDuration + faultStepDuration/2)
	f.hasMoreSteps = !isClosed(holderDone)
	f.injectFault()
	defer func() {
		if f.Fault == FaultKillHolder {
			_ = f.Holder.Close() // never fails
		}
		f.Net().Resume(f.holderHost)
		close(f.othersDoneCh)
		<-holderDone
	}()
	others(ctx)
}

func (f *FaultTrial) injectFault() {
	switch f.Fault {
	case FaultKillHolder:
		close(f.holderStoppedCh)
		f.Net().Kill(f.holderHost)
		for _, node := range f.Names() {
			f.Net().Partition(f.holderHost, node)
		}
	case FaultFreezeHolder:
		close(f.holderStoppedCh)
		f.Net().Pause(f.holderHost)
	case FaultKillLeader:
		f.Crash(f.AwaitLeader())
	case FaultLoseMessage:
		for _, node := range f.Names() {
			f.Net().ResetConnections(f.holderHost, node)
		}
	}
}

// SimulateWork simulates one step of application work. It blocks while the holder is frozen, and returns false
// if the holder was killed.
func (f *FaultTrial) SimulateWork() (alive bool) {
	f.Sleep(faultStepDuration)
	if !isClosed(f.holderStoppedCh) {
		return true
	}
	<-f.othersDoneCh
	return f.Fault != FaultKillHolder
}

// HolderSurvives reports whether the holder is expected to succeed despite the fault.
func (f *FaultTrial) HolderSurvives() bool {
	return f.Fault == FaultKillLeader || f.Fault == FaultLoseMessage
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
