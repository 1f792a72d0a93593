package fault

import (
	"context"
	"sync"
)

// backgroundTasks runs slow fault actions, such as membership changes, asynchronously.
type backgroundTasks struct {
	// ctx is canceled to stop the actions.
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// lastSerialDoneCh is closed when the most recent spawnSerial action finishes.
	lastSerialDoneCh chan struct{}
}

func newBackgroundTasks() *backgroundTasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &backgroundTasks{ctx: ctx, cancel: cancel}
}

// spawn runs do in a goroutine. do must have no effect after its context is canceled.
func (b *backgroundTasks) spawn(do func(ctx context.Context)) {
	b.wg.Go(func() { do(b.ctx) })
}

// spawnSerial is like spawn, but runs functions one at a time in submission order.
func (b *backgroundTasks) spawnSerial(do func(ctx context.Context)) {
	prevDone, done := b.lastSerialDoneCh, make(chan struct{})
	b.lastSerialDoneCh = done
	b.spawn(func(ctx context.Context) {
		defer close(done)
		if prevDone != nil {
			<-prevDone
		}
		do(ctx)
	})
}

// stop cancels all actions and waits for them to return.
func (b *backgroundTasks) stop() {
	b.cancel()
	b.wg.Wait()
}
