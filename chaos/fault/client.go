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
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.clientSelector, in.liveClients(), func(client string) { in.crash(client, UnsyncedWritesKept) })
		},
	},
	{
		Name: "clients-crash", Family: familyClient, RequiredCaps: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeDeadSessionsExpire,
		Description:     "all client processes are killed simultaneously",
		HealDescription: "the processes start again with new sessions",
		inject: func(in *Injection, _ paramValues) error {
			return in.applyToAll(in.liveClients(), func(name string) { in.crash(name, UnsyncedWritesKept) })
		},
	},
	{
		Name: "client-stop", Family: familyClient, RequiredCaps: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "a client process shuts down gracefully",
		HealDescription: "the process restarts with new sessions",
		params:          []paramDef{clientParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.clientSelector, in.liveClients(), func(client string) { in.stop(client) })
		},
	},
	{
		Name: "client-pause", Family: familyClient, RequiredCaps: CanPause, MinDuration: 50 * time.Millisecond,
		DurationClass:   DurationClassNearTTL,
		Guarantee:       guaranteeExclusion,
		Description:     "a client process is paused, possibly for longer than its TTL",
		HealDescription: "the process resumes and checks which grants are still valid",
		params:          []paramDef{clientParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.clientSelector, in.liveClients(), func(client string) { in.pause(client, PauseModeProcess) })
		},
	},
	{
		Name: "client-stutter", Family: familyClient, RequiredCaps: CanPause, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeGrantValidity,
		Description:     "a client process has frequent short pauses, like GC pauses",
		HealDescription: "the process runs without interruption",
		params:          []paramDef{clientParam, pauseDurationParam, timeBetweenPausesParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.clientSelector, in.liveClients(),
				func(client string) { in.pauseRepeatedly(client, v.pauseDuration, v.timeBetweenPauses) })
		},
	},
	{
		Name: "zombie", Family: familyClient, RequiredCaps: CanPause | CanCommandClients,
		MinDuration: 3 * time.Second, DurationClass: DurationClassPastTTL,
		Guarantee:       guaranteeFencing,
		Description:     "a client process is paused past its TTL between checking its grant and writing",
		HealDescription: "the process writes without checking again, so only fencing can reject the write",
		params:          []paramDef{clientParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.clientSelector, in.liveClients(), in.pauseThenWriteUnchecked)
		},
	},
}

const familyClient = "client"

// pauseThenWriteUnchecked pauses a client and makes it write, without checking its grants, when it resumes.
func (in *Injection) pauseThenWriteUnchecked(client string) {
	in.pause(client, PauseModeProcess)
	in.healActions = append(in.healActions, func() { in.sendCommand(client, ClientCommand{Kind: CommandWriteUnchecked}) })
}
