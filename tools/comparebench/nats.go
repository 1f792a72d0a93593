package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"lockstep/chaos/process/relay"
)

// natsNodeCommand is the argument that makes this program run as a NATS server.
const natsNodeCommand = "nats-server"

const (
	natsBucket = "locks"
	natsStream = "KV_" + natsBucket
	// natsReadyTimeout limits one readiness check, because JetStream drops requests during an election.
	natsReadyTimeout = 3 * time.Second
)

// With "sync_interval: always", each replica syncs its Raft log before it acknowledges an entry.
// The default is to sync every two minutes.
const natsConfigFormat = `server_name: %s
listen: %q
jetstream { store_dir: %q, sync_interval: always }
cluster { name: bench, listen: %q, advertise: %q, routes: [%s] }
`

// errNATSKeyBusy rejects a write while another one to the same key is in progress. That occasionally
// includes a write that the server has just acknowledged, so a lock's holder must retry.
var errNATSKeyBusy = &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequenceConstant}

// runNATSNode does what the nats-server command does.
func runNATSNode(configFile string) error {
	config, err := natsserver.ProcessConfigFile(configFile)
	if err != nil {
		return err
	}
	s, err := natsserver.NewServer(config)
	if err != nil {
		return err
	}
	s.ConfigureLogger()
	s.Start()
	s.WaitForShutdown()
	return nil
}

// natsCluster is a cluster of three JetStream servers with one key-value bucket, which all of them
// store in files. It does not use TLS.
type natsCluster struct {
	childProcesses
	clientAddresses map[string]string // by server name
	// leaderAddress is the server that leads the bucket. Clients connect to it, so that no request is
	// forwarded. It is empty until the bucket is ready.
	leaderAddress string
	// relay delays the traffic between servers. It is nil if they connect directly.
	relay *relay.Relay
}

func startNATS(s serviceSetup) (service, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	free, err := freeAddresses(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	c, routes := &natsCluster{clientAddresses: map[string]string{}}, free[clusterSize:]
	advertised := routes
	if s.roundTripDelay > 0 {
		c.relay, advertised, err = startRelay(s.roundTripDelay, routes)
		if err != nil {
			return nil, err
		}
	}
	for i := range clusterSize {
		name := "nats-" + nodeName(i)
		c.clientAddresses[name] = free[i]
		others := slices.Delete(slices.Clone(advertised), i, i+1)
		config := fmt.Appendf(nil, natsConfigFormat, name, free[i], filepath.Join(s.dir, name), routes[i], advertised[i],
			"nats://"+strings.Join(others, ", nats://"))
		configFile := filepath.Join(s.dir, name+".conf")
		err := os.WriteFile(configFile, config, 0o600)
		if err == nil {
			err = c.start(s.dir, name, self, natsNodeCommand, configFile)
		}
		if err != nil {
			c.stop()
			return nil, err
		}
	}
	return c, nil
}

func (c *natsCluster) stop() {
	c.kill()
	if c.relay != nil {
		c.relay.Close()
	}
}

// checkReady creates the bucket if necessary and looks up its leader. It returns an error unless both
// other servers are up to date.
func (c *natsCluster) checkReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, natsReadyTimeout)
	defer cancel()
	js, err := dialNATS(c.clientAddresses["nats-"+nodeName(0)])
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	stream, err := js.Stream(ctx, natsStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		_, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{
			Bucket: natsBucket, TTL: lockTTL, Storage: jetstream.FileStorage, Replicas: clusterSize,
		})
		if err == nil {
			stream, err = js.Stream(ctx, natsStream)
		}
	}
	if err != nil {
		return err
	}
	info := stream.CachedInfo()
	if info.Cluster == nil || info.Cluster.Leader == "" || len(info.Cluster.Replicas) != clusterSize-1 ||
		slices.ContainsFunc(info.Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current }) {
		return errors.New("there is no leader with two followers yet")
	}
	c.leaderAddress = c.clientAddresses[info.Cluster.Leader]
	return nil
}

func (c *natsCluster) workerEnv(ctx context.Context) ([]string, error) {
	err := retryUntilReady(ctx, c.checkReady) // a follower may be catching up after a load
	return []string{"NATS=nats://" + c.leaderAddress}, err
}

func dialNATS(address string) (jetstream.JetStream, error) {
	conn, err := nats.Connect("nats://"+address, nats.NoReconnect()) // a reconnect could choose a follower
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn)
}

func (c *natsCluster) dial(ctx context.Context) (serviceConn, error) {
	js, err := dialNATS(c.leaderAddress)
	if err != nil {
		return nil, err
	}
	bucket, err := js.KeyValue(ctx, natsBucket)
	if err != nil {
		js.Conn().Close()
		return nil, err
	}
	return natsConnection{js, bucket}, nil
}

type natsConnection struct {
	js     jetstream.JetStream
	bucket jetstream.KeyValue
}

func (c natsConnection) newLocker(_ context.Context, path string) (locker, error) {
	return &natsLocker{natsConnection: c, key: path}, nil
}

func (c natsConnection) Close() error {
	c.js.Conn().Close()
	return nil
}

// natsLocker acquires a lock by creating its key, and releases it by deleting that revision. There is
// no queue: all waiters race for the key after each release.
//
// It sends the same writes as the bucket's Create and Delete methods, but remembers the revision of
// the deletion. Create needs a rejected write and a read to find it, which doubles the servers' CPU time.
type natsLocker struct {
	natsConnection
	key string
	// revision is the key's last known revision, or zero for a new key.
	revision uint64
	// watcher is nil until the first conflict. It then stays open, because opening one is a
	// replicated write.
	watcher jetstream.KeyWatcher
}

func (l *natsLocker) acquire(ctx context.Context) error {
	for {
		revision, err := l.bucket.Update(ctx, l.key, nil, l.revision)
		if err == nil {
			l.revision = revision
			return nil
		}
		if l.watcher == nil && errors.Is(err, errNATSKeyBusy) {
			continue
		}
		if !errors.Is(err, jetstream.ErrKeyRevisionMismatch) {
			return err
		}
		if err := l.waitForRelease(ctx); err != nil {
			return err
		}
	}
}

// waitForRelease returns once the latest change is a new deletion. It does not notice expiration,
// because no client is idle for a whole TTL.
func (l *natsLocker) waitForRelease(ctx context.Context) (err error) {
	if l.watcher == nil {
		// The watcher starts with the key's current state, so it cannot miss the release.
		l.watcher, err = l.bucket.Watch(context.WithoutCancel(ctx), l.key)
		if err != nil {
			return err
		}
	}
	for isFree := false; !isFree || len(l.watcher.Updates()) > 0; {
		select {
		case entry, isOpen := <-l.watcher.Updates():
			if !isOpen {
				return errors.New("the watcher has stopped")
			}
			if entry != nil && entry.Revision() > l.revision {
				l.revision, isFree = entry.Revision(), entry.Operation() == jetstream.KeyValueDelete
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (l *natsLocker) release(ctx context.Context) error {
	deletion := &nats.Msg{Subject: "$KV." + natsBucket + "." + l.key, Header: nats.Header{"KV-Operation": {"DEL"}}}
	ack, err := l.js.PublishMsg(ctx, deletion, jetstream.WithExpectLastSequencePerSubject(l.revision))
	if errors.Is(err, errNATSKeyBusy) {
		return l.release(ctx)
	}
	if err != nil {
		return err
	}
	l.revision = ack.Sequence
	return nil
}

// endSession only stops the watcher, because NATS has no sessions.
func (l *natsLocker) endSession(context.Context) error {
	if l.watcher == nil {
		return nil
	}
	return l.watcher.Stop()
}
