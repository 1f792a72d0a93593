package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"lockstep/client/internal/backend"
)

// Client is a connection to the lock service. In a federation, where the paths are sharded across
// clusters, it sends each request to the [Cluster] that owns its path. It is safe for concurrent use.
type Client struct {
	backendHandle

	home   *Cluster
	router *router
}

// New is Open for a caller that brings its own network, clocks and randomness, such as a test or the simulator. It
// opens no socket and no file.
//
// New returns when a node has answered, or at once with Config.InBackground. It does not retry if every node refuses
// this client. It returns the same errors as Open.
func New(ctx context.Context, cfg Config, deps Deps) (*Client, error) {
	if err := errors.Join(cfg.Validate(), deps.validate()); err != nil {
		return nil, err
	}
	home := newCluster(cfg, deps)
	c := &Client{home: home, router: &router{home: home, learned: make(chan struct{})}}
	c.backendHandle = backend.NewHandle(internalAPI{target: c, cluster: home})
	c.router.attach(home)
	home.start()
	if cfg.InBackground {
		return c, nil
	}
	if err := c.awaitFirst(ctx); err != nil {
		c.Close()
		return nil, err
	}
	if r := c.router; r.lacksTable() {
		r.reloadTable(ctx, home, r.lacksTable)
	}
	return c, nil
}

// awaitFirst returns when the first connection is established, or another cluster of the federation has answered.
func (c *Client) awaitFirst(ctx context.Context) error {
	if c.home.cfg.RequestTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = c.home.withTimeout(ctx, c.home.cfg.RequestTimeout)
		defer cancel()
	}
	var last error
	for {
		select {
		case <-c.router.learned:
			return nil
		case <-c.home.links[0].ready:
			return nil
		case round := <-c.home.links[0].failures:
			if round.fatal {
				return withOp(opOpen, "", round.err)
			}
			last = round.err
		case <-ctx.Done():
			if last == nil {
				last = fmt.Errorf("no answer from %s: %w", strings.Join(c.home.known(), ", "), context.Cause(ctx))
			}
			return withOp(opOpen, "", unavailable(last))
		}
	}
}

// Close ends the validity of all grants and closes the connections. It ends the session of Acquire
// and Do, which frees its locks. Other sessions expire after their TTL unless they were ended
// before. Close always returns nil.
func (c *Client) Close() error {
	c.router.close()
	c.home.releaseDeps()
	return nil
}

// Home returns the cluster that the client was opened for. Without a federation, it is the only one.
func (c *Client) Home() *Cluster { return c.home }

// NewOwner returns an owner that nothing else uses, for WithOwner. Give it to Acquire or Do to repeat a
// request that was refused with ReasonDeadlock: the owner keeps its age, and eventually succeeds.
func (c *Client) NewOwner() OwnerID { return c.home.newOwner() }
