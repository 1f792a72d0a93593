package serve

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
)

func TestKeyQueueLastsWhileItsKeyChanges(t *testing.T) {
	for name, c := range map[string]struct {
		decided  bool
		canceled bool
		wait     time.Duration
		queues   int
	}{
		"the change stays in flight": {wait: maxQueueWait, queues: 1},
		"no further change follows":  {decided: true, wait: queueIdleTimeout},
		"the request is canceled":    {canceled: true, queues: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				qs, began := keyQueues{clock: mono, byPath: map[string]*keyQueue{}}, mono.Now()
				put := &engine.ChangeKeys{Keys: []engine.KeyChange{{Path: "/k", Action: engine.KeyPut}}}
				winner, poller := &keyChange{keys: put}, &keyChange{keys: put}
				qs.begin(winner)
				queue := qs.join(poller)
				if c.decided {
					qs.end(winner, &engine.Keys{Changed: true, Keys: make([]engine.KeyState, 1)})
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.canceled {
					cancel()
				}
				assert.False(t, qs.await(ctx, poller, queue))
				assert.Equal(t, c.wait, mono.Since(began))
				synctest.Wait()
				assert.Len(t, qs.byPath, c.queues)
			})
		})
	}
}
