package workload

import (
	"context"
	"sync"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
)

// handleNemesisCommands runs until lifetime, which is derived from ctx, is done.
func (p *clientProcess) handleNemesisCommands(ctx, lifetime context.Context) {
	var probes sync.WaitGroup
	for {
		select {
		case cmd := <-p.deps.Commands:
			switch cmd.Kind {
			case fault.CommandCheckGrants:
				p.validityTracker.checkAllGrants()
			case fault.CommandWriteUnchecked:
				for _, tracked := range p.validityTracker.listGrants() {
					p.writeUnderGrant(ctx, tracked, false)
				}
			case fault.CommandSendProbes:
				probes.Go(func() { p.sendProbes(lifetime) })
			}
		case <-lifetime.Done():
			probes.Wait()
			return
		}
	}
}

// sendProbes implements fault.CommandSendProbes. Random pauses keep the writers out of step, so that requests
// reach the leader during every stage of a commit.
func (p *clientProcess) sendProbes(ctx context.Context) {
	const writerCount, probesPerWriter = 4, 32
	maxPause := p.cfg.Plan.Settings.Latency + p.cfg.Plan.Settings.SyncLatency
	name := p.nextTempWorkerName()
	session := newWorkerSession(p, name)
	session.isUnpublished = true
	writers := make([]*worker, writerCount)
	runConcurrently(writers, func(i int) {
		spec := plan.Worker{Iterations: 1}
		for range probesPerWriter {
			pause := maxPause * time.Duration(p.randIntN(100)) / 100
			spec.Steps = append(spec.Steps, plan.Step{ThinkTime: pause, Action: &plan.ProbeWrite{ValueSize: 1}})
		}
		writers[i] = &worker{clientProcess: p, spec: spec, name: name + "." + itoa(i+1), workerSession: session}
		writers[i].runIteration(ctx)
	})
}
