package redistest

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const healthCheckInterval = 100 * time.Millisecond

// loadBalancer forwards connections to writable servers round-robin. On failover, it closes all
// connections to the old master first, which is the best case for Redis.
type loadBalancer struct {
	address string

	mu              sync.Mutex
	backends        []balancerBackend
	roundRobinIndex int
}

type balancerBackend struct {
	address string
	// Calling closeConns cancels ctx, which closes the connections.
	ctx        context.Context
	closeConns context.CancelFunc
}

func startBalancer(t *testing.T, writable func() []string) *loadBalancer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	ctx, b := t.Context(), &loadBalancer{address: listener.Addr().String()}
	b.setBackends(ctx, writable())
	go func() {
		for sleepUnlessCanceled(ctx, healthCheckInterval) {
			b.setBackends(ctx, writable())
		}
	}()
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go b.forwardConn(client)
		}
	}()
	return b
}

func (b *loadBalancer) setBackends(ctx context.Context, addresses []string) {
	if len(addresses) == 0 { // no server is writable during an election
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	var next []balancerBackend
	for _, old := range b.backends {
		if i := slices.Index(addresses, old.address); i >= 0 {
			next, addresses = append(next, old), slices.Delete(addresses, i, i+1)
		} else {
			old.closeConns()
		}
	}
	for _, address := range addresses {
		used, drop := context.WithCancel(ctx)
		next = append(next, balancerBackend{address, used, drop})
	}
	b.backends = next
}

func (b *loadBalancer) hasBackend(address string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.backends, func(to balancerBackend) bool { return to.address == address })
}

func (b *loadBalancer) rotateBackends() []balancerBackend {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.roundRobinIndex = (b.roundRobinIndex + 1) % max(len(b.backends), 1)
	return slices.Concat(b.backends[b.roundRobinIndex:], b.backends[:b.roundRobinIndex])
}

func (b *loadBalancer) forwardConn(client net.Conn) {
	defer client.Close()
	for _, to := range b.rotateBackends() {
		if server, err := new(net.Dialer).DialContext(to.ctx, "tcp", to.address); err == nil {
			open, end := context.WithCancel(to.ctx)
			go func() { io.Copy(server, client); end() }()
			go func() { io.Copy(client, server); end() }()
			<-open.Done()
			server.Close()
			return
		}
	}
}

// sleepUnlessCanceled sleeps for d. It returns false if ctx is canceled first.
func sleepUnlessCanceled(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
