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

// stepTime is both the holder's network latency and the duration of one Work call.
const stepTime = 10 * time.Millisecond

// Fault is a failure that [EachStep] injects.
type Fault string

// The faults injected by EachStep. The holder is expected to keep its locks through KillLeader and LoseMessage.
const (
	KillHolder   Fault = "holder killed"
	FreezeHolder Fault = "holder frozen"
	KillLeader   Fault = "leader killed"
	LoseMessage  Fault = "message lost"
)

// Trial is a single test run on a new cluster, with one fault injected at one step.
type Trial struct {
	*Cluster
	Fault Fault
	// Holder is the client affected by the fault. Other is a healthy client.
	Holder, Other *client.Client

	host string
	step int
	// stopped is closed when the holder is killed or frozen. resumed is closed when the other clients
	// have finished.
	stopped, resumed chan struct{}
	// more is set if the holder was still running when the fault was injected.
	more bool
}

// EachStep runs test in virtual time for every combination of fault and holder step. A step is a
// request, a response, or a call to Trial.Work. The test must call Trial.Run once.
func EachStep(t *testing.T, test func(*testing.T, *Trial)) {
	for _, fault := range []Fault{KillHolder, FreezeHolder, KillLeader, LoseMessage} {
		for step, more := 0, true; more && !t.Failed(); step++ {
			trial := &Trial{Fault: fault, step: step}
			t.Run(fmt.Sprintf("%s at step %d", fault, step), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					trial.start(t)
					test(t, trial)
				})
			})
			more = trial.more
		}
	}
}

func (r *Trial) start(t *testing.T) {
	r.Cluster = Start(t, nodestest.Config{})
	r.AwaitLeader()
	r.Holder, r.host = r.Connect(t)
	r.Other, _ = r.Connect(t)
	r.stopped, r.resumed = make(chan struct{}), make(chan struct{})
	r.Sleep(time.Second) // let both clients find the leader
	for _, node := range r.Names() {
		r.Net().SetLatency(r.host, node, stepTime)
		r.Net().SetLatency(node, r.host, stepTime)
	}
}

// Sleep waits for d on the cluster's clock.
func (c *Cluster) Sleep(d time.Duration) { <-c.Clocks().Mono.After(d) }

// Run starts holder, injects the fault, and calls others. It then resumes the holder if it was frozen
// and waits for it to return. Both functions get a context with a two-minute timeout.
func (r *Trial) Run(holder, others func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		holder(ctx)
	}()
	r.Sleep(time.Duration(r.step)*stepTime + stepTime/2)
	r.more = !isClosed(ended)
	r.inject()
	defer func() {
		if r.Fault == KillHolder {
			_ = r.Holder.Close() // never fails
		}
		r.Net().Resume(r.host)
		close(r.resumed)
		<-ended
	}()
	others(ctx)
}

func (r *Trial) inject() {
	switch r.Fault {
	case KillHolder:
		close(r.stopped)
		r.Net().Kill(r.host)
		for _, node := range r.Names() {
			r.Net().Partition(r.host, node)
		}
	case FreezeHolder:
		close(r.stopped)
		r.Net().Pause(r.host)
	case KillLeader:
		r.Crash(r.AwaitLeader())
	case LoseMessage:
		for _, node := range r.Names() {
			r.Net().ResetConnections(r.host, node)
		}
	}
}

// Work simulates one step of application work. It blocks while the holder is frozen, and returns false
// if the holder was killed.
func (r *Trial) Work() (alive bool) {
	r.Sleep(stepTime)
	if !isClosed(r.stopped) {
		return true
	}
	<-r.resumed
	return r.Fault != KillHolder
}

// Survives reports whether the holder is expected to succeed despite the fault.
func (r *Trial) Survives() bool { return r.Fault == KillLeader || r.Fault == LoseMessage }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
