//go:build linux

package conformance

import "fmt"

// maxWatchesPerClient is below the server's limit.
const maxWatchesPerClient = 1000

type growthRow struct {
	name string
	run  func(*growthRun)
	// maxSize limits the larger size, unless it is 0.
	maxSize int
	// skips, if set, selects the APIs that lack the feature.
	skips func(growthAPI) bool
}

var growthRows = []growthRow{
	{name: "held-locks", run: holdAll("lock PATH/INDEX")},
	{name: "shared-lock", run: holdAll("lock PATH shared")},
	{name: "multi-lock", run: holdAll("lock PATH/a-INDEX PATH/b-INDEX")},
	{name: "run-once", run: holdAll("once PATH/INDEX run=a")},
	{name: "timed-holds", run: func(r *growthRun) {
		var holders driverCalls
		r.measure("acquire", func() { holders = r.startAll("lock PATH/INDEX hold=600").expect("held") })
		r.measure("extend", func() { holders.startFollowUpCalls("extend hold=900").expect("ok") })
		holders.release()
	}},
	{name: "close", run: func(r *growthRun) {
		holders := r.startAll("lock PATH/INDEX").expect("held")
		r.measure("close", func() {
			closing := r.start("close", 0)
			holders[0].WaitLost()
			holders.startFollowUpCalls("release")
			holders.expect("ok|error")
			closing.Expect("ok")
		})
	}},
	{name: "waiters", run: queueAll("lock PATH", "lock PATH")},
	{name: "semaphore", run: queueAll("lock PATH permits=10 total_permits=10", "lock PATH permits=1 total_permits=10")},
	{name: "election", run: queueAll("elect PATH name=first", "elect PATH name=INDEX")},
	{name: "canceled-waiters", skips: func(api growthAPI) bool { return api.isBlocking }, run: func(r *growthRun) {
		holder, waiters := r.start("lock PATH", 0).WaitHeld(), r.startAll("lock PATH")
		r.awaitIdle()
		r.measure("cancel", func() {
			waiters.startFollowUpCalls("cancel")
			waiters.expect("error Canceled")
			holder.Release()
			r.start("lock PATH", 0).WaitHeld().Release()
		})
	}},
	{name: "leases", run: func(r *growthRun) {
		var secrets []string
		r.measure("acquire", func() {
			for _, lease := range r.startAll("lease PATH/INDEX ttl=600") {
				secrets = append(secrets, lease.Expect("ok"))
			}
		})
		r.measure("adopt", func() {
			var adoptions driverCalls
			for _, secret := range secrets {
				adoptions = append(adoptions, r.StartCall("adopt secret=%s", secret))
			}
			adoptions.expect("held").release()
		})
	}},
	{name: "watches", maxSize: maxWatchesPerClient, run: func(r *growthRun) {
		var watches driverCalls
		r.measure("start", func() { watches = r.startAll("watch PATH/INDEX").expect("reset").expect("current") })
		r.measure("write", func() {
			r.startAll("set PATH/INDEX value=a").expect("ok")
			for i, w := range watches {
				w.SkipToEvent(fmt.Sprintf("value %s/%d a", r.path, i))
			}
		})
	}},
	{name: "follow-value", run: func(r *growthRun) {
		var followers driverCalls
		r.measure("start", func() { followers = r.startAll("follow PATH").expect("value 0") })
		r.measure("write", func() {
			r.MustCall("set %s value=a", r.path)
			followers.expect("value")
		})
	}},
	{name: "group", run: func(r *growthRun) {
		r.start("group PATH brief", 0).Expect("view 0")
		var members driverCalls
		r.measure("join", func() { members = r.startAll("join PATH name=m-INDEX data=a").expect("held") })
		r.measure("leave", members.release)
	}},
	{name: "gate", run: func(r *growthRun) {
		r.MustCall("gate-close %s", r.path)
		r.measure("wait", func() {
			waiters := r.startAll("gate-wait PATH")
			r.awaitIdle()
			r.MustCall("gate-open %s", r.path)
			waiters.expect("ok")
		})
	}},
	{name: "double-barrier", run: func(r *growthRun) {
		var participants driverCalls
		r.measure("enter", func() { participants = r.startAll("barrier PATH count=SIZE").expect("held") })
		r.measure("leave", participants.release)
	}},
	{name: "rate-limiter", run: func(r *growthRun) {
		r.measure("keys", func() { r.startAll("allow PATH rate=1 period=1 key=INDEX").expect("ok 1") })
		r.measure("wait", func() { r.startAll("wait PATH rate=1000000 period=1").expect("ok") })
	}},
	{name: "cache", skips: func(api growthAPI) bool { return api.name != "go" }, run: func(r *growthRun) {
		r.measure("load", func() { r.startAll("get PATH/INDEX cached").expect("ok") })
		r.measure("invalidate", func() { r.startAll("set PATH/INDEX value=a").expect("ok") })
		r.measure("reload", func() { r.startAll("get PATH/INDEX cached").expect("ok") })
	}},
}

// holdAll returns a row whose calls all hold their locks at the same time.
func holdAll(request string) func(*growthRun) {
	return func(r *growthRun) {
		var holders driverCalls
		r.measure("acquire", func() { holders = r.startAll(request).expect("held") })
		r.measure("release", holders.release)
	}
}

// queueAll returns a row whose calls queue behind a holder, and then release as soon as they are granted.
func queueAll(holderRequest, waiterRequest string) func(*growthRun) {
	return func(r *growthRun) {
		holder := r.start(holderRequest, 0).WaitHeld()
		r.measure("handoff", func() {
			waiters := r.startAll(waiterRequest)
			waiters.startFollowUpCalls("release")
			r.awaitIdle()
			holder.Release()
			waiters.expect("held").expect("ok")
		})
	}
}
