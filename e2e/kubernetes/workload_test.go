package kubernetes

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
)

// lockWorkload runs three clients with default settings. One holds a lock throughout, and two
// increment a counter under another lock.
type lockWorkload struct {
	release      *helmRelease
	holderClient *client.Client
	heldGrant    *client.Grant
	// stop stops the incrementing clients and waits for them to finish.
	stop func()

	mu              sync.Mutex
	ackedIncrements int
	lastToken       client.Token // lastToken used for the latest increment
	lastIncrementAt time.Time
	longestGap      time.Duration // longestGap gap between increments
}

func startWorkload(r *helmRelease) *lockWorkload {
	r.t.Helper()
	r.writeFile("client.yaml", r.mustRun("kubectl get configmap "+r.name+`-client --output 'jsonpath={.data.client\.yaml}'`))
	for name, data := range r.readSecret(r.name + "-operator") {
		r.writeFile(name, string(data))
	}
	open := func() *client.Client {
		c, err := client.Open(r.t.Context(), client.WithConfigFile(r.workDir+"/client.yaml"))
		require.NoError(r.t, err)
		r.t.Cleanup(func() { _ = c.Close() })
		return c
	}
	w := &lockWorkload{release: r, holderClient: open(), lastIncrementAt: time.Now()}
	var err error
	w.heldGrant, err = w.holderClient.Acquire(r.t.Context(), "/held")
	require.NoError(r.t, err)

	running, cancel := context.WithCancel(r.t.Context())
	var counters sync.WaitGroup
	w.stop = func() {
		cancel()
		counters.Wait()
	}
	for _, c := range []*client.Client{open(), open()} {
		counters.Go(func() {
			for running.Err() == nil && assert.NoError(r.t, w.incrementCounter(c), "at %v", time.Now()) {
				time.Sleep(500 * time.Millisecond)
			}
		})
	}
	r.t.Cleanup(w.stop)
	return w
}

// incrementCounter adds one to the counter. It fails if an acknowledged update was lost or the
// token did not increase.
func (w *lockWorkload) incrementCounter(c *client.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	return c.Do(ctx, "/counter", func(ctx context.Context, g *client.Grant) error {
		if !w.mu.TryLock() {
			return fmt.Errorf("%v was granted while another client held the lock", g)
		}
		defer w.mu.Unlock()
		value, err := c.Value(ctx, "/counter")
		if err != nil {
			return err
		}
		count, _ := strconv.Atoi(string(value.Data)) // it is empty at first
		if count != w.ackedIncrements || g.Token() <= w.lastToken {
			return fmt.Errorf("the count is %d with token %v, after %d with token %v", count, g.Token(), w.ackedIncrements, w.lastToken)
		}
		if _, err := g.SetValue(ctx, []byte(strconv.Itoa(count+1))); err != nil {
			return err
		}
		w.ackedIncrements++
		w.lastToken = g.Token()
		w.longestGap = max(w.longestGap, time.Since(w.lastIncrementAt))
		w.lastIncrementAt = time.Now()
		return nil
	})
}

// requireLockNeverLost stops the workload and checks that the long-held lock was valid the entire time.
func (w *lockWorkload) requireLockNeverLost() {
	t := w.release.t
	t.Helper()
	w.stop()
	require.NoError(t, w.incrementCounter(w.holderClient))
	require.NoError(t, context.Cause(w.heldGrant.Context()))
	require.NoError(t, w.heldGrant.Validate(t.Context()))
	t.Logf("%d increments, at most %v apart", w.ackedIncrements, w.longestGap.Round(time.Millisecond))
}

// requireResumesAfterOutage checks that an existing client sees the same count and gets a higher
// token after an outage.
func (w *lockWorkload) requireResumesAfterOutage() {
	t := w.release.t
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) { assert.NoError(t, w.incrementCounter(w.holderClient)) }, time.Minute, time.Second)
}
