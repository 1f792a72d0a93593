package fault

import (
	"time"

	"lockstep/chaos/random"
)

var clockFaultKinds = []Kind{
	{
		Name: "node-clock-rate", Family: familyClock, RequiredCaps: CanSkewNodeClocks, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeNoEarlyExpiry,
		Description:     "a node's clocks and timers drift, by default within the supported limit",
		HealDescription: "the clocks return to their configured rate",
		params:          []paramDef{nodeParam, clockRateParam(MaxDrift)},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.members(), func(name string) { in.setClockRate(name, v.clockRate) })
		},
	},
	{
		Name: "client-clock-rate", Family: familyClock, RequiredCaps: CanSkewClientClocks, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "a client's clocks and timers drift, by default within the supported limit",
		HealDescription: "the clocks return to their configured rate",
		params:          []paramDef{clientParam, clockRateParam(-MaxDrift)},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.clientSelector, in.clients(), func(name string) { in.setClockRate(name, v.clockRate) })
		},
	},
	{
		Name: "node-wall-forward", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeNoEarlyHoldExpiry,
		Description:     "a node's wall clock jumps forward",
		HealDescription: "the clock is set back",
		params:          []paramDef{nodeParam, clockJumpParam},
		inject: func(in *Injection, v paramValues) error {
			return in.jumpSelectedClock(v.nodeSelector, in.members(), v.timeDelta)
		},
	},
	{
		Name: "node-wall-back", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeNoEarlyHoldExpiry,
		Description:     "a node's wall clock jumps back",
		HealDescription: "the clock is set forward",
		params:          []paramDef{nodeParam, clockJumpParam},
		inject: func(in *Injection, v paramValues) error {
			return in.jumpSelectedClock(v.nodeSelector, in.members(), -v.timeDelta)
		},
	},
	{
		Name: "client-wall-forward", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeGrantValidity,
		Description:     "a client's wall clock jumps forward, which may only shorten validity",
		HealDescription: "the clock is set back, which must not extend validity",
		params:          []paramDef{clientParam, clockJumpParam},
		inject: func(in *Injection, v paramValues) error {
			return in.jumpSelectedClock(v.clientSelector, in.clients(), v.timeDelta)
		},
	},
	{
		Name: "client-wall-back", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "a client's wall clock jumps back, which must not extend validity",
		HealDescription: "the clock is set forward",
		params:          []paramDef{clientParam, clockJumpParam},
		inject: func(in *Injection, v paramValues) error {
			return in.jumpSelectedClock(v.clientSelector, in.clients(), -v.timeDelta)
		},
	},
	{
		Name: "wall-chaos", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "the wall clocks of random processes jump back and forth",
		HealDescription: "the clocks are corrected",
		params:          []paramDef{maxClockJumpParam, intervalParam(10*time.Millisecond, 250*time.Millisecond)},
		inject:          injectRandomClockJumps,
	},
	{
		Name: "client-suspend", Family: familyClock, RequiredCaps: CanPause | CanSuspendMachine,
		MinDuration: 50 * time.Millisecond, DurationClass: DurationClassNearTTL,
		Guarantee:       guaranteeExclusion,
		Description:     "a client's machine is suspended: its monotonic clock stops, and its other clocks continue",
		HealDescription: "the machine resumes, and the client must notice that time has passed",
		params:          []paramDef{clientParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.clientSelector, in.liveClients(), func(name string) { in.pause(name, PauseModeMachine) })
		},
	},
}

const familyClock = "clock"

func (in *Injection) jumpSelectedClock(selector string, candidates []string, offset time.Duration) error {
	return in.applyToVictim(selector, candidates, func(name string) { in.jumpWallClock(name, offset) })
}

func injectRandomClockJumps(in *Injection, v paramValues) error {
	processes := in.allProcesses()
	if len(processes) == 0 {
		return errNoVictim
	}
	in.markAffected(processes...)
	in.runNowAndEvery(v.interval, func() {
		in.jumpWallClock(random.Pick(in.rng, processes...), random.Between(in.rng, -v.maxClockJump, v.maxClockJump))
	})
	return nil
}
