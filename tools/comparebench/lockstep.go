package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/internal/localcluster"
	"lockstep/transport"
	"lockstep/transport/clocks/system"
)

// maxHandshakes is the maximum number of concurrent dials. The benchmark clients share one process, where thousands of simultaneous
// handshakes would starve each other.
const maxHandshakes = 16

// lockstepCluster is a three-node `lockstepd dev` cluster with mutual TLS and fsync enabled. Clients
// use the default options.
type lockstepCluster struct {
	childProcesses
	dataDir       string
	dialSemaphore chan struct{}
	// listenAddresses maps the advertised addresses of nodes behind a relay to their real ones.
	listenAddresses map[string]string
}

func newLockstepCluster(dir string) *lockstepCluster {
	return &lockstepCluster{
		dataDir: filepath.Join(dir, "lockstep"), dialSemaphore: make(chan struct{}, maxHandshakes), listenAddresses: map[string]string{},
	}
}

func newLockstepTopology(addresses, adminAddresses []string) *localcluster.Topology {
	plan := &localcluster.Topology{Cluster: localcluster.DefaultClusterName}
	for i, address := range addresses {
		plan.Members = append(plan.Members, localcluster.Member{Node: nodeName(i), Address: address, AdminAddress: adminAddresses[i]})
	}
	return plan
}

func startLockstep(s serviceSetup) (service, error) {
	if s.roundTripDelay > 0 {
		return startRelayedLockstep(s)
	}
	free, err := freeAddresses(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	// Choose the ports here, because two clusters that start together would pick the same ones.
	c := newLockstepCluster(s.dir)
	layout := localcluster.DirLayout{RootDir: c.dataDir}
	if err := layout.WriteFiles(newLockstepTopology(free[:clusterSize], free[clusterSize:])); err != nil {
		return nil, err
	}
	return c, c.start(s.dir, "lockstep", s.lockstepdPath, "dev", "--data", c.dataDir)
}

func startBaseline(s serviceSetup) (service, error) {
	s.dir, s.lockstepdPath = filepath.Join(s.dir, baselineName), s.baselinePath
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return nil, err
	}
	return startLockstep(s)
}

func (c *lockstepCluster) checkReady(ctx context.Context) error {
	conn, err := c.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	l, err := conn.newLocker(ctx, "/ready")
	if err != nil {
		return err
	}
	return l.endSession(ctx)
}

func (c *lockstepCluster) workerEnv(ctx context.Context) ([]string, error) {
	operator, err := c.newClient(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = operator.Close() }()
	status, err := admin.New(operator).Status(ctx, "")
	if err != nil {
		return nil, err
	}
	if status.Leader == nil {
		return nil, errors.New("there is no leader")
	}
	// Behind a relay, the advertised addresses would delay the workers too.
	direct, isRelayed := c.listenAddresses[status.Leader.Address]
	return []string{
		"LOCKSTEP_DATA=" + c.dataDir, "LOCKSTEP_ENDPOINTS=" + cmp.Or(direct, status.Leader.Address),
		"LOCKSTEP_ONLY_ENDPOINTS=" + strconv.FormatBool(isRelayed),
	}, nil
}

func (c *lockstepCluster) dial(ctx context.Context) (serviceConn, error) {
	opened, err := c.newClient(ctx)
	if err != nil {
		return nil, err
	}
	return lockstepConnection{opened}, nil
}

func (c *lockstepCluster) newClient(ctx context.Context) (*client.Client, error) {
	layout := localcluster.DirLayout{RootDir: c.dataDir}
	plan, err := layout.ReadTopology()
	if err != nil {
		return nil, err
	}
	if plan == nil {
		return nil, errors.New("the cluster has not started yet")
	}
	network, err := layout.NewClientNetwork("", transport.Auto)
	if err != nil {
		return nil, err
	}
	release := func() { _ = network.Close() }
	opened, err := clientext.New(ctx, clientapi.DefaultConfig(plan.Addresses()...), clientapi.Deps{
		Network: dialLimitedNetwork{directNetwork{network, c.listenAddresses}, c.dialSemaphore},
		Clocks:  system.Clocks(), Rand: system.Rand(), OnClosed: release,
	})
	if err != nil {
		release()
		return nil, err
	}
	return opened, nil
}

// directNetwork dials the nodes' real addresses instead of a relay's.
type directNetwork struct {
	transport.Network
	listenAddresses map[string]string
}

func (n directNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	return n.Network.Dial(ctx, cmp.Or(n.listenAddresses[address], address))
}

// dialLimitedNetwork uses a semaphore to limit the number of concurrent dials.
type dialLimitedNetwork struct {
	transport.Network
	dialSemaphore chan struct{}
}

func (n dialLimitedNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	select {
	case n.dialSemaphore <- struct{}{}:
		defer func() { <-n.dialSemaphore }()
		return n.Network.Dial(ctx, address)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

type lockstepConnection struct{ *client.Client }

func (c lockstepConnection) newLocker(ctx context.Context, path string) (locker, error) {
	session, err := c.NewSession(ctx, client.WithTTL(lockTTL))
	if err != nil {
		return nil, err
	}
	return &lockstepLocker{session: session, lock: session.Lock(path)}, nil
}

type lockstepLocker struct {
	session *client.Session
	lock    *client.Lock
	grant   *client.Grant
}

func (l *lockstepLocker) acquire(ctx context.Context) (err error) {
	l.grant, err = l.lock.Acquire(ctx)
	return err
}

func (l *lockstepLocker) release(ctx context.Context) error { return l.grant.Release(ctx) }

func (l *lockstepLocker) endSession(ctx context.Context) error {
	return errors.Join(context.Cause(l.session.Context()), l.session.End(ctx))
}
