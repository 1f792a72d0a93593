package serve

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
)

func TestKeyQueueIsKeptUntilKeyIsIdle(t *testing.T) {
	for name, c := range map[string]struct {
		decided  bool
		canceled bool
		wait     time.Duration
		queues   int
	}{
		"the change stays in flight": {wait: maxKeyQueueWait, queues: 1},
		"no further change follows":  {decided: true, wait: keyQueueIdleTimeout},
		"the request is canceled":    {canceled: true, queues: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				qs, began := keyWaitQueueTable{clock: monoClock, byPath: map[string]*keyWaitQueue{}}, monoClock.Now()
				put := &engine.ChangeKeys{Keys: []engine.KeyChange{{Path: "/k", Action: engine.KeyPut}}}
				winner, poller := &keyChangeRequest{keysCommand: put}, &keyChangeRequest{keysCommand: put}
				qs.beginChange(winner)
				queue := qs.enqueueAttempt(poller)
				if c.decided {
					qs.finishChange(winner, &engine.Keys{Changed: true, Keys: make([]engine.KeyState, 1)})
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.canceled {
					cancel()
				}
				assert.False(t, qs.awaitDequeue(ctx, poller, queue))
				assert.Equal(t, c.wait, monoClock.Since(began))
				synctest.Wait()
				assert.Len(t, qs.byPath, c.queues)
			})
		})
	}
}
