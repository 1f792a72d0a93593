package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientext"
)

// RootPath is the namespace used by the demo.
const RootPath = "/demo-shop"

const sessionTTL = 20 * time.Second

const cleanupTimeout = 3 * time.Second

// Demo is a simulated workload.
type Demo struct {
	Client *client.Client
	// OpenExtraClient opens a separate client, which is used to simulate a crash.
	OpenExtraClient func(context.Context) (*client.Client, error)
	// Notef prints progress messages. It must be safe for concurrent use.
	Notef func(format string, args ...any)

	stop                    context.CancelCauseFunc
	scenarioWG              sync.WaitGroup
	sessionCloseWarningOnce sync.Once

	// cluster is the cluster that owns RootPath.
	cluster *client.Cluster
}

// Run calls started, runs the workload until ctx is canceled, and releases its locks. It tolerates outages, but
// stops early if another demo is running or permission is denied. The returned error is the reason for stopping.
func (d *Demo) Run(ctx context.Context, started func()) error {
	cluster, err := d.Client.ClusterFor(ctx, RootPath)
	if err != nil {
		return err
	}
	d.cluster = cluster
	s, err := d.cluster.NewSession(ctx, client.WithLabel(cli.ProcessLabel("demo")), client.WithTTL(sessionTTL))
	if err != nil {
		return err
	}
	running, err := s.Lock(RootPath + "/running").TryAcquire(ctx)
	defer d.closeSession(s)
	if errors.Is(err, client.ErrHeld) {
		return fmt.Errorf("another demo seems to be running: stop it, or see `lockstep explain %s/running`: %w", RootPath, err)
	} else if err != nil {
		return err
	}
	// The demo continues without this lock, so release it if it is lost. Otherwise closing the session does.
	defer context.AfterFunc(running.Context(), func() { _ = running.Release(context.Background()) })()
	ctx, d.stop = context.WithCancelCause(ctx)
	defer d.stop(nil)
	started()
	d.startHealthyClients(ctx)
	d.startScenarioLoop(ctx, 20*time.Second, d.simulateStuckMigration)
	d.startScenarioLoop(ctx, 45*time.Second, d.simulateDeadlock)
	d.startScenarioLoop(ctx, 10*time.Second, d.simulateClientCrash)
	d.scenarioWG.Wait()
	return context.Cause(ctx)
}

// startScenarioLoop runs a scenario in a loop. Most errors are ignored, because users are encouraged to revoke
// locks and stop nodes during the demo.
func (d *Demo) startScenarioLoop(ctx context.Context, pause time.Duration, scenario func(context.Context) error) {
	d.scenarioWG.Go(func() {
		for ctx.Err() == nil {
			if err := scenario(ctx); errors.Is(err, client.ErrNotPermitted) {
				d.stop(err)
			}
			sleepWithJitter(ctx, pause)
		}
	})
}

func (d *Demo) withSession(
	ctx context.Context, identity []client.SessionOption, run func(*client.Session) error, opts ...client.SessionOption,
) error {
	s, err := d.cluster.NewSession(ctx, slices.Concat(identity, opts)...)
	if err != nil {
		return err
	}
	defer d.closeSession(s)
	return run(s)
}

func (d *Demo) closeSession(s *client.Session) {
	if err := cli.EndSessionWithTimeout(s, cleanupTimeout); err != nil {
		d.sessionCloseWarningOnce.Do(func() {
			d.Notef("failed to close a session; its locks will be released within %v", sessionTTL)
		})
	}
}

// sleepWithJitter sleeps for roughly the given duration. It returns false if ctx is done first.
func sleepWithJitter(ctx context.Context, duration time.Duration) bool {
	return cli.Sleep(ctx, duration/2+rand.N(duration))
}

// holdLock holds a lock for roughly the given duration, or until it is revoked.
func holdLock(ctx context.Context, l *client.Lock, duration time.Duration) error {
	return l.Do(ctx, func(ctx context.Context, _ *client.Grant) error {
		sleepWithJitter(ctx, duration)
		return nil
	})
}

// fakeProcessOptions returns session options that imitate a `lockstep lock` process.
func fakeProcessOptions(user, hostGroup string, number int, program string) []client.SessionOption {
	host := fmt.Sprintf("%s-%d", hostGroup, number)
	label := fmt.Sprintf("%s@%s[%d] %s", user, host, 1000+rand.N(9000), program)
	return []client.SessionOption{client.WithLabel(label), clientext.WithHost(host), client.WithTTL(sessionTTL)}
}

func withFakeJobLink() client.LockOption {
	return client.WithLink(fmt.Sprint("https://ci.example.com/shop/jobs/", 48000+rand.N(1000)))
}
