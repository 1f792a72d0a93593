package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"lockstep/chaos/process/relay"
)

const (
	// zooKeeperWarmupClientCount is enough to keep the servers busy even with a delay between them.
	zooKeeperWarmupClientCount = 256
	// zooKeeperBufferBytes replaces the client's default of 3 MiB per connection, whose allocation
	// would count as connection time.
	zooKeeperBufferBytes = 64 << 10
)

// zooKeeperCluster is a cluster of three servers with the settings of zoo_sample.cfg, which include
// fsync, but without its limit of 60 connections per host. It does not use TLS.
type zooKeeperCluster struct {
	childProcesses
	clientAddresses []string
	// leaderAddress is where clients connect, so that no request is forwarded.
	leaderAddress string
	// relay delays the traffic between servers. It is nil if they connect directly.
	relay *relay.Relay
}

func startZooKeeper(s serviceSetup) (service, error) {
	if _, err := os.Stat(filepath.Join(s.workersDir, "java/peers")); err != nil {
		return nil, fmt.Errorf("%w: install ZooKeeper with make bench-peers, or leave it out of --services", err)
	}
	free, err := freeAddresses(3 * clusterSize)
	if err != nil {
		return nil, err
	}
	c := &zooKeeperCluster{clientAddresses: free[:clusterSize]}
	quorum, election := free[clusterSize:2*clusterSize], free[2*clusterSize:]
	advertised := quorum
	if s.roundTripDelay > 0 {
		c.relay, advertised, err = startRelay(s.roundTripDelay, quorum)
		if err != nil {
			return nil, err
		}
	}
	for i := range clusterSize {
		// A server listens on its own entry in the list, so only the other entries name the relay.
		members := slices.Clone(advertised)
		members[i] = quorum[i]
		if err := c.startServer(s, i, members, election); err != nil {
			c.stop()
			return nil, err
		}
	}
	return c, nil
}

func (c *zooKeeperCluster) startServer(s serviceSetup, index int, quorum, election []string) error {
	name := "zookeeper-" + nodeName(index)
	dir := filepath.Join(s.dir, name)
	var config strings.Builder
	fmt.Fprintf(&config, "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nadmin.enableServer=false\ndataDir=%s\n", dir)
	for i := range clusterSize {
		_, electionPort, _ := strings.Cut(election[i], ":")
		fmt.Fprintf(&config, "server.%d=%s:%s;%s\n", i+1, quorum[i], electionPort, c.clientAddresses[i])
	}
	configFile := filepath.Join(dir, "zoo.cfg")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(configFile, []byte(config.String()), 0o600),
		os.WriteFile(filepath.Join(dir, "myid"), []byte(strconv.Itoa(index+1)), 0o600)); err != nil {
		return err
	}
	// The heap size is the default of zkServer.sh.
	return c.start(s.dir, name, "java", "-Xmx1000m", "-cp", filepath.Join(s.workersDir, "java/peers/*"),
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", configFile)
}

func (c *zooKeeperCluster) stop() {
	c.kill()
	if c.relay != nil {
		c.relay.Close()
	}
}

// checkReady looks up the current leader, and returns an error unless both other servers follow it.
func (c *zooKeeperCluster) checkReady(ctx context.Context) error {
	followerCount, leader := 0, ""
	for _, address := range c.clientAddresses {
		status, err := readZooKeeperStatus(ctx, address)
		if err != nil {
			return err
		}
		if strings.Contains(status, "Mode: leader") {
			leader = address
		} else if strings.Contains(status, "Mode: follower") {
			followerCount++
		}
	}
	if leader == "" || followerCount != clusterSize-1 {
		return errors.New("there is no leader with two followers yet")
	}
	c.leaderAddress = leader
	return nil
}

// readZooKeeperStatus sends the srvr command. zk.FLWSrvr cannot parse the response of current servers.
func readZooKeeperStatus(ctx context.Context, address string) (string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second)) // fails only on a closed connection
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return "", err
	}
	status, err := io.ReadAll(conn)
	return string(status), err
}

func (c *zooKeeperCluster) workerEnv(ctx context.Context) ([]string, error) {
	err := c.checkReady(ctx)
	return []string{"ZOOKEEPER=" + c.leaderAddress}, err
}

// warmUpZooKeeper runs each kind of load, so that the JVMs have compiled its code before it is measured.
func (b *benchRunner) warmUpZooKeeper(ctx context.Context, s service) error {
	const n = zooKeeperWarmupClientCount
	topologies := []clientTopology{
		{clientCount: 1, connCount: 1, lockCount: 1},
		{clientCount: n, connCount: 4, lockCount: n},
		{clientCount: contenderCount, connCount: contenderCount, lockCount: 1},
		{clientCount: n, connCount: n, lockCount: n},
	}
	for _, topology := range topologies {
		clients, err := connectClients(ctx, s, topology)
		if err != nil {
			return err
		}
		// A cold JVM can take seconds for its first cycle.
		sample, err := clients.runLoad(ctx, 0 /* warmup */, max(2*time.Second, b.jvmWarmupDuration/time.Duration(len(topologies))))
		clients.disconnect(ctx)
		if err != nil {
			return err
		}
		b.logProgress("warming up %s, %s: %v", zooKeeperName, formatClientCount(topology.clientCount), sample)
	}
	return nil
}

// dial returns once the connection has a session.
func (c *zooKeeperCluster) dial(ctx context.Context) (serviceConn, error) {
	conn, events, err := zk.Connect([]string{c.leaderAddress}, lockTTL, zk.WithLogger(log.New(io.Discard, "", 0)),
		zk.WithMaxBufferSize(zooKeeperBufferBytes), zk.WithMaxConnBufferSize(zooKeeperBufferBytes))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for conn.State() != zk.StateHasSession {
		select {
		case <-events:
		case <-ctx.Done():
			conn.Close()
			return nil, fmt.Errorf("open a session: %w", ctx.Err())
		}
	}
	return zooKeeperConnection{conn, conn.SessionID()}, nil
}

type zooKeeperConnection struct {
	conn           *zk.Conn
	firstSessionID int64
}

// newLocker drops the prefix that is new for each client set. The lock's parent node then exists after
// the warmup, and creating it is not measured.
func (c zooKeeperConnection) newLocker(_ context.Context, lockPath string) (locker, error) {
	return zooKeeperLocker{c, zk.NewLock(c.conn, "/"+path.Base(lockPath), zk.WorldACL(zk.PermAll))}, nil
}

func (c zooKeeperConnection) Close() error {
	c.conn.Close()
	return nil
}

// zooKeeperLocker shares the session of its connection, as all ZooKeeper clients do.
type zooKeeperLocker struct {
	zooKeeperConnection
	lock *zk.Lock
}

func (l zooKeeperLocker) acquire(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.conn.Close)() // the only way to interrupt Lock
	return l.lock.Lock()
}

func (l zooKeeperLocker) release(context.Context) error { return l.lock.Unlock() }

// endSession leaves the session open until the connection closes.
func (l zooKeeperLocker) endSession(context.Context) error {
	if l.conn.SessionID() != l.firstSessionID {
		return zk.ErrSessionExpired
	}
	return nil
}
