package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"lockstep/chaos/process/relay"
)

// etcdNodeCommand is the argument that makes this program run as an etcd node.
const etcdNodeCommand = "etcd"

// etcdCluster is a cluster of three nodes with etcd's default settings, which its documentation
// recommends for members close to each other. It does not use TLS.
type etcdCluster struct {
	childProcesses
	clientURLs []string
	// leaderURL is the client URL of the leader. Clients connect to it directly, so that no request is
	// forwarded.
	leaderURL string
	// relay delays the traffic between nodes. It is nil if they connect directly.
	relay *relay.Relay
}

func startEtcd(s serviceSetup) (service, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	free, err := freeAddresses(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	c, peers := &etcdCluster{}, free[clusterSize:]
	advertised := peers
	if s.roundTripDelay > 0 {
		c.relay, advertised, err = startRelay(s.roundTripDelay, peers)
		if err != nil {
			return nil, err
		}
	}
	var members []string
	for i := range clusterSize {
		c.clientURLs = append(c.clientURLs, "http://"+free[i])
		members = append(members, nodeName(i)+"=http://"+advertised[i])
	}
	for i, url := range c.clientURLs {
		name := nodeName(i)
		err := c.start(s.dir, "etcd-"+name, self, etcdNodeCommand, "--name", name, "--data-dir", filepath.Join(s.dir, "etcd-"+name),
			"--listen-client-urls", url, "--advertise-client-urls", url,
			"--listen-peer-urls", "http://"+peers[i], "--initial-advertise-peer-urls", "http://"+advertised[i],
			"--initial-cluster", strings.Join(members, ","), "--log-level", "error")
		if err != nil {
			c.stop()
			return nil, err
		}
	}
	return c, nil
}

func (c *etcdCluster) stop() {
	c.kill()
	if c.relay != nil {
		c.relay.Close()
	}
}

// checkReady looks up the current leader and returns an error if there is none.
func (c *etcdCluster) checkReady(ctx context.Context) error {
	for _, url := range c.clientURLs {
		client, err := dialEtcd(url)
		if err != nil {
			return err
		}
		status, err := client.Status(ctx, url)
		_ = client.Close()
		if err != nil {
			return err
		}
		if status.Leader == status.Header.MemberId {
			c.leaderURL = url
			return nil
		}
	}
	return fmt.Errorf("there is no leader yet")
}

func dialEtcd(url string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop()})
}

func (c *etcdCluster) dial(context.Context) (serviceConn, error) {
	client, err := dialEtcd(c.leaderURL)
	if err != nil {
		return nil, err
	}
	return etcdConnection{client}, nil
}

type etcdConnection struct{ *clientv3.Client }

func (c etcdConnection) newLocker(ctx context.Context, path string) (locker, error) {
	session, err := concurrency.NewSession(c.Client, concurrency.WithTTL(int(lockTTL.Seconds())), concurrency.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	return etcdLocker{session, concurrency.NewMutex(session, path)}, nil
}

type etcdLocker struct {
	session *concurrency.Session
	mutex   *concurrency.Mutex
}

func (l etcdLocker) acquire(ctx context.Context) error { return l.mutex.Lock(ctx) }
func (l etcdLocker) release(ctx context.Context) error { return l.mutex.Unlock(ctx) }
func (l etcdLocker) endSession(context.Context) error  { return l.session.Close() }
