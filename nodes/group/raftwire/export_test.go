package raftwire

import (
	"runtime"
	"time"

	"github.com/jonboulle/clockwork"
)

// The cluster tests use these to send messages as a node would.
var (
	EncodeAppend  = encodeAppend
	EncodeInstall = encodeInstallSnapshot
	EncodeVote    = encodeVote
)

// EntryCacheSize is the number of entries that are kept in memory.
const EntryCacheSize = entryCacheSize

// Transport exposes the node's transport to tests.
func (r *Raft) Transport() *Transport { return r.transport }

// DeferWithTimerRunning marks elections as deferred without stopping the timer, as happens to a candidate.
func (r *Raft) DeferWithTimerRunning() { r.transport.dispatcher.electionTimer.isDeferred.Store(true) }

// WithGuardedStores calls f with the wrappers that Open gives to Raft. It returns the reason if they cannot be
// opened or halt the node.
func WithGuardedStores(stores Stores, f func(Stores)) (err error) {
	g := &storeFailureGuard{clock: clockwork.NewRealClock(), operationTimeout: time.Hour, halt: func(reason error) {
		err = reason
		runtime.Goexit()
	}}
	stable, err := openStableStore(stores.Stable, g)
	if err != nil {
		return err
	}
	snapshots, err := openSnapshotStore(stores.Snapshots, g)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(Stores{Log: newLogStore(stores.Log, g), Stable: stable, Snapshots: snapshots})
	}()
	<-done
	return err
}
