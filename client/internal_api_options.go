package client

import (
	"context"
	"time"

	"lockstep/internal/clientapi"
)

// These methods do not use their receiver. Package clientext wraps and documents them.

func (internalAPI) NewClient(ctx context.Context, cfg clientapi.Config, deps clientapi.Deps) (*Client, error) {
	return newClient(ctx, cfg, deps)
}

func (internalAPI) ValidateConfig(cfg clientapi.Config) error { return validateConfig(cfg) }

func (internalAPI) CheckRequests(requested []LockRequest) error { return checkLockRequests(requested) }

func (internalAPI) WithHost(host string) SessionOption {
	return func(o *sessionOptions) { o.host = host }
}

func (internalAPI) WithClientKind(kind string) SessionOption {
	return func(o *sessionOptions) { o.clientKind = kind }
}

func (internalAPI) WithLeaseClientKind(kind string) LockOption {
	return func(o *lockOptions) { o.leaseClientKind = kind }
}

func (internalAPI) OnLeaseQueued(fn func(SessionID)) LockOption {
	return func(o *lockOptions) { o.onLeaseQueued = fn }
}

func (internalAPI) FailIfMoving() LockOption { return func(o *lockOptions) { o.failIfMoving = true } }

func (internalAPI) ReadPageTimeout(d time.Duration) ReadOption {
	return func(o *readOptions) { o.pageTimeout = d }
}

func (internalAPI) ReadWithoutLeases() ReadOption {
	return func(o *readOptions) { o.withoutLeases = true }
}

func (internalAPI) WithoutMetrics() LockOption { return func(o *lockOptions) { o.skipsMetrics = true } }

func (internalAPI) WatchConfirmOnce() WatchOption { return watchConfirmOnce }
