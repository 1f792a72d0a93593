package fault

import (
	"time"
)

// Faults that kill, stop or pause client processes.
var clientFaultKinds = []Kind{
	{
		Name: "client-crash", Family: familyClient, RequiredCaps: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeDeadSessionsExpire,
		Description:     "a client process is killed while holding its locks",
		HealDescription: "the process restarts with new sessions",
		params:          []paramDef{clientParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.liveClients(), func(client string) { inj.crash(client, UnsyncedWritesKept) })
		},
	},
	{
		Name: "clients-crash", Family: familyClient, RequiredCaps: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeDeadSessionsExpire,
		Description:     "all client processes are killed simultaneously",
		HealDescription: "the processes start again with new sessions",
		inject: func(inj *Injection, _ paramValues) error {
			return inj.applyToAll(inj.liveClients(), func(name string) { inj.crash(name, UnsyncedWritesKept) })
		},
	},
	{
		Name: "client-stop", Family: familyClient, RequiredCaps: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "a client process shuts down gracefully",
		HealDescription: "the process restarts with new sessions",
		params:          []paramDef{clientParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.liveClients(), func(client string) { inj.stop(client) })
		},
	},
	{
		Name: "client-pause", Family: familyClient, RequiredCaps: CanPause, MinDuration: 50 * time.Millisecond,
		DurationClass:   DurationClassNearTTL,
		Guarantee:       guaranteeExclusion,
		Description:     "a client process is paused, possibly for longer than its TTL",
		HealDescription: "the process resumes and checks which grants are still valid",
		params:          []paramDef{clientParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.liveClients(), func(client string) { inj.pause(client, PauseModeProcess) })
		},
	},
	{
		Name: "client-stutter", Family: familyClient, RequiredCaps: CanPause, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeGrantValidity,
		Description:     "a client process has frequent short pauses, like GC pauses",
		HealDescription: "the process runs without interruption",
		params:          []paramDef{clientParam, pauseDurationParam, timeBetweenPausesParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.liveClients(),
				func(client string) { inj.pauseRepeatedly(client, v.pauseDuration, v.timeBetweenPauses) })
		},
	},
	{
		Name: "zombie", Family: familyClient, RequiredCaps: CanPause | CanCommandClients,
		MinDuration: 3 * time.Second, DurationClass: DurationClassPastTTL,
		Guarantee:       guaranteeFencing,
		Description:     "a client process is paused past its TTL between checking its grant and writing",
		HealDescription: "the process writes without checking again, so only fencing can reject the write",
		params:          []paramDef{clientParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.liveClients(), inj.pauseThenWriteUnchecked)
		},
	},
}

const familyClient = "client"

// pauseThenWriteUnchecked pauses a client and makes it write, without checking its grants, when it resumes.
func (inj *Injection) pauseThenWriteUnchecked(client string) {
	inj.pause(client, PauseModeProcess)
	inj.healActions = append(inj.healActions, func() { inj.sendCommand(client, ClientCommand{Kind: CommandWriteUnchecked}) })
}
