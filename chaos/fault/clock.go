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
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.members(), func(name string) { inj.setClockRate(name, v.clockRate) })
		},
	},
	{
		Name: "client-clock-rate", Family: familyClock, RequiredCaps: CanSkewClientClocks, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "a client's clocks and timers drift, by default within the supported limit",
		HealDescription: "the clocks return to their configured rate",
		params:          []paramDef{clientParam, clockRateParam(-MaxDrift)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.clients(), func(name string) { inj.setClockRate(name, v.clockRate) })
		},
	},
	{
		Name: "node-wall-forward", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeNoEarlyHoldExpiry,
		Description:     "a node's wall clock jumps forward",
		HealDescription: "the clock is set back",
		params:          []paramDef{nodeParam, clockJumpParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.jumpSelectedClock(v.nodeSelector, inj.members(), v.timeDelta)
		},
	},
	{
		Name: "node-wall-back", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeNoEarlyHoldExpiry,
		Description:     "a node's wall clock jumps back",
		HealDescription: "the clock is set forward",
		params:          []paramDef{nodeParam, clockJumpParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.jumpSelectedClock(v.nodeSelector, inj.members(), -v.timeDelta)
		},
	},
	{
		Name: "client-wall-forward", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeGrantValidity,
		Description:     "a client's wall clock jumps forward, which may only shorten validity",
		HealDescription: "the clock is set back, which must not extend validity",
		params:          []paramDef{clientParam, clockJumpParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.jumpSelectedClock(v.clientSelector, inj.clients(), v.timeDelta)
		},
	},
	{
		Name: "client-wall-back", Family: familyClock, RequiredCaps: CanJumpWallClock, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "a client's wall clock jumps back, which must not extend validity",
		HealDescription: "the clock is set forward",
		params:          []paramDef{clientParam, clockJumpParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.jumpSelectedClock(v.clientSelector, inj.clients(), -v.timeDelta)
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
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.liveClients(), func(name string) { inj.pause(name, PauseModeMachine) })
		},
	},
}

const familyClock = "clock"

func (inj *Injection) jumpSelectedClock(selector string, candidates []string, offset time.Duration) error {
	return inj.applyToVictim(selector, candidates, func(name string) { inj.jumpWallClock(name, offset) })
}

func injectRandomClockJumps(inj *Injection, v paramValues) error {
	processes := inj.allProcesses()
	if len(processes) == 0 {
		return errNoVictim
	}
	inj.markAffected(processes...)
	inj.runNowAndEvery(v.interval, func() {
		inj.jumpWallClock(random.Pick(inj.rng, processes...), random.Between(inj.rng, -v.maxClockJump, v.maxClockJump))
	})
	return nil
}
