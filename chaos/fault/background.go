package fault

import (
	"context"
	"sync"
)

// background runs the actions of faults that take time, such as membership changes.
type background struct {
	// ctx ends when the actions must have no further effect. running counts them.
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// last is closed when the most recent action of spawnSerial has finished.
	last chan struct{}
}

func newBackground() *background {
	ctx, cancel := context.WithCancel(context.Background())
	return &background{ctx: ctx, cancel: cancel}
}

// spawn runs do in the background. The context ends when do must have no further effect.
func (b *background) spawn(do func(ctx context.Context)) {
	b.running.Go(func() { do(b.ctx) })
}

// spawnSerial is spawn, but waits for all functions that were passed to spawnSerial before.
func (b *background) spawnSerial(do func(ctx context.Context)) {
	before, through := b.last, make(chan struct{})
	b.last = through
	b.spawn(func(ctx context.Context) {
		defer close(through)
		if before != nil {
			<-before
		}
		do(ctx)
	})
}

// stop ends all actions and waits for them.
func (b *background) stop() {
	b.cancel()
	b.running.Wait()
}
