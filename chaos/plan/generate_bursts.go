package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

const (
	// A plan includes bursts of gateway requests with probability 1/gatewayBurstsOneIn.
	gatewayBurstsOneIn = 3
	// gatewayRetryTimeout is how long a gateway retries before it reports an unknown outcome.
	gatewayRetryTimeout = 2 * time.Second
)

// addGatewayBursts adds bursts of gateway requests, and faults triggered by those bursts. Randomly timed faults
// rarely hit a gateway with a request in flight.
func (g *generator) addGatewayBursts(r *rand.Rand) {
	opts, s := g.opts, g.plan.Settings
	if !opts.allowsExtraWorkers() || !random.OneIn(r, gatewayBurstsOneIn) {
		return
	}
	step := Step{
		ThinkTime: 1500 * time.Millisecond, Action: &GatewayBurst{RedisCallers: random.Between(r, 6, 10), HTTPCallers: random.Between(r, 4, 6)},
	}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: random.Pick(r, g.plan.Clients()...), Name: "w131", Steps: []Step{step}})
	if len(g.plan.Faults) == 0 || len(opts.FaultKinds) > 0 {
		return
	}
	for at := minFaultStartTime; at < s.Duration; at += logUniformTime(r, 6*time.Second, 12*time.Second) {
		f := g.newGatewayBurstFault(r)
		f.ID, f.StartAt = len(g.plan.Faults)+1, at
		if fault.KindOf(f.Effect).AppliesTo(g.plan.FirstClusterSpec()) {
			g.plan.Faults = append(g.plan.Faults, f)
		}
	}
}

// newGatewayBurstFault generates a fault that loses or delays the responses to a gateway. Its
// requests still reach the other nodes.
func (g *generator) newGatewayBurstFault(r *rand.Rand) Fault {
	s := g.plan.Settings
	f := Fault{
		Trigger: fault.EventGatewayBurst, Effect: fault.NewEffect("partition shape=one-way"),
		Duration: gatewayRetryTimeout + 3*s.HeartbeatTimeout + time.Second,
	}
	for _, field := range f.Effect.Fields() {
		if field.Name == "is" {
			_ = field.Set("deaf") // cannot fail
		}
	}
	if random.OneIn(r, 4) { // keep the fault short enough for a retry to succeed
		f.Duration = logUniformTime(r, 500*time.Millisecond, gatewayRetryTimeout)
		maybeSet(r, 2, &f.Effect, fault.NewEffect(random.Pick(r, "slow-link", "stalled-disk")))
	}
	maybeSet(r, 3, &f.TriggerDelay, random.Between(r, 0, 6*s.commitLatency()).Round(time.Microsecond))
	return f
}
