package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// nodeCommand is the argument that makes this program run as an etcd node.
const nodeCommand = "etcd"

// etcdCluster is a cluster of three nodes with etcd's default settings, which its documentation
// recommends for members close to each other. It does not use TLS.
type etcdCluster struct {
	processes
	urls []string
	// leader is the client URL of the leader. Clients connect to it directly, so that no request is
	// forwarded.
	leader string
}

func startEtcd(ctx context.Context, dir string) (*etcdCluster, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	const nodes = 3
	urls, err := freeURLs(2 * nodes)
	if err != nil {
		return nil, err
	}
	clients, peers := urls[:nodes], urls[nodes:]
	members := make([]string, nodes)
	for i, peer := range peers {
		members[i] = fmt.Sprintf("n%d=%s", i+1, peer)
	}
	c := &etcdCluster{urls: clients}
	for i := range nodes {
		name := fmt.Sprintf("n%d", i+1)
		err := c.start(dir, "etcd-"+name, self, nodeCommand, "--name", name, "--data-dir", filepath.Join(dir, "etcd-"+name),
			"--listen-client-urls", clients[i], "--advertise-client-urls", clients[i],
			"--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i],
			"--initial-cluster", strings.Join(members, ","), "--log-level", "error")
		if err != nil {
			c.stop()
			return nil, err
		}
	}
	if err := until(ctx, c.findLeader); err != nil {
		c.stop()
		return nil, fmt.Errorf("etcd: %w", err)
	}
	return c, nil
}

// freeURLs returns URLs with unused ports.
func freeURLs(n int) ([]string, error) {
	urls := make([]string, n)
	for i := range urls {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer func() { _ = l.Close() }() // keeps each port taken until all are found
		urls[i] = "http://" + l.Addr().String()
	}
	return urls, nil
}

func (c *etcdCluster) findLeader(ctx context.Context) error {
	for _, url := range c.urls {
		client, err := dial(url)
		if err != nil {
			return err
		}
		status, err := client.Status(ctx, url)
		_ = client.Close()
		if err != nil {
			return err
		}
		if status.Leader == status.Header.MemberId {
			c.leader = url
			return nil
		}
	}
	return fmt.Errorf("there is no leader yet")
}

func dial(url string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop()})
}
