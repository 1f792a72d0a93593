package fault

import (
	"time"
)

// Client processes that end or freeze.
var clientKinds = []Kind{
	{
		Name: "client-crash", Family: clientFamily, Needs: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Tests: deadClientsExpire,
		Does:  "a client process is killed with all its grants",
		Heals: "the process starts again with new sessions",
		takes: []parameter{anyClient},
		begin: func(in *Injection, v values) error {
			return in.one(v.client, in.liveClients(), func(one string) { in.crash(one, UnsyncedKept) })
		},
	},
	{
		Name: "clients-crash", Family: clientFamily, Needs: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Tests: deadClientsExpire,
		Does:  "all client processes are killed at once",
		Heals: "the processes start again with new sessions",
		begin: func(in *Injection, _ values) error {
			return in.each(in.liveClients(), func(client string) { in.crash(client, UnsyncedKept) })
		},
	},
	{
		Name: "client-stop", Family: clientFamily, Needs: CanCrashClients, MinDuration: 50 * time.Millisecond,
		Tests: exclusion,
		Does:  "a client process is asked to exit and closes its client",
		Heals: "the process starts again with new sessions",
		takes: []parameter{anyClient},
		begin: func(in *Injection, v values) error {
			return in.one(v.client, in.liveClients(), func(one string) { in.stop(one) })
		},
	},
	{
		Name: "client-pause", Family: clientFamily, Needs: CanPause, MinDuration: 50 * time.Millisecond, Lasts: SpanAboutTTL,
		Tests: exclusion,
		Does:  "a client process is frozen for less or more than a TTL",
		Heals: "the process resumes and checks what it may still consider valid",
		takes: []parameter{anyClient},
		begin: func(in *Injection, v values) error {
			return in.one(v.client, in.liveClients(), func(one string) { in.pause(one, PauseProcess) })
		},
	},
	{
		Name: "client-stutter", Family: clientFamily, Needs: CanPause, MinDuration: 500 * time.Millisecond,
		Tests: validUntil,
		Does:  "a client process is frozen repeatedly for short times, as by a garbage collector",
		Heals: "the process runs without interruption",
		takes: []parameter{anyClient, frozen, free},
		begin: func(in *Injection, v values) error {
			return in.one(v.client, in.liveClients(), func(one string) { in.stutter(one, v.frozen, v.free) })
		},
	},
	{
		Name: "zombie", Family: clientFamily, Needs: CanPause | CanTell, MinDuration: 3 * time.Second, Lasts: SpanPastTTL,
		Tests: fencing,
		Does:  "a client process is frozen past its TTL after it has checked its grant and before it acts on it",
		Heals: "the process acts at once without another check, and only the fence can reject the act",
		takes: []parameter{anyClient},
		begin: func(in *Injection, v values) error { return in.one(v.client, in.liveClients(), in.bury) },
	},
}

// clientFamily is the family of client process faults.
const clientFamily = "client"

// bury freezes a client process that will act as soon as it resumes.
func (in *Injection) bury(client string) {
	in.pause(client, PauseProcess)
	in.healing = append(in.healing, func() { in.tell(client, Order{Kind: OrderAct}) })
}
