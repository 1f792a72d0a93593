// Package clientext provides the constructor and options of the Go client that only this module needs:
// the CLI, tests, the simulator and the chaos harness. Applications use client.Open.
package clientext

import (
	"context"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

var api = clientapi.Of(new(client.Client))

// New is like [client.Open], but uses the network, clocks and random source in deps. It does not open
// sockets or files itself. It blocks until a node responds, unless cfg.BackgroundConnect is set.
func New(ctx context.Context, cfg clientapi.Config, deps clientapi.Deps) (*client.Client, error) {
	return api.NewClient(ctx, cfg, deps)
}

// ValidateConfig returns an error that describes every invalid field.
func ValidateConfig(cfg clientapi.Config) error { return api.ValidateConfig(cfg) }

// CheckRequests returns [client.ErrInvalid] if the locks cannot be acquired in one request. It does not
// contact the server.
func CheckRequests(requested []client.LockRequest) error { return api.CheckRequests(requested) }

// WithHost overrides the client's host name, for a session that acts on behalf of another machine.
func WithHost(host string) client.SessionOption { return api.WithHost(host) }

// WithClientKind sets a tag of up to 32 bytes that lets cooperating clients recognize each other's sessions.
// The tag is not authenticated, so check the session's principal as well.
func WithClientKind(kind string) client.SessionOption { return api.WithClientKind(kind) }

// WithLeaseClientKind is like [WithClientKind], for a lease.
func WithLeaseClientKind(kind string) client.LockOption { return api.WithLeaseClientKind(kind) }

// OnLeaseQueued calls fn periodically while a lease is waiting, with the ID that identifies it in
// listings. fn must not block.
func OnLeaseQueued(fn func(client.SessionID)) client.LockOption { return api.OnLeaseQueued(fn) }

// FailIfMoving makes a lease request, or an acquire in an explicit session, fail with [client.ReasonMoving]
// instead of waiting for a range move. A retry may be queued behind later requests.
func FailIfMoving() client.LockOption { return api.FailIfMoving() }

// WithoutMetrics keeps a lock call out of the client's metrics.
func WithoutMetrics() client.LockOption { return api.WithoutMetrics() }

// WatchConfirmOnce is like [client.WatchConfirmInterval], for a consumer that only needs the first confirmation.
func WatchConfirmOnce() client.WatchOption { return api.WatchConfirmOnce() }

// ReadPageTimeout sets a timeout for each page, so that a long listing does not need an overall
// deadline. If d is not positive, there is none.
func ReadPageTimeout(d time.Duration) client.ReadOption { return api.ReadPageTimeout(d) }

// ReadWithoutLeases implements inspect.ReadWithoutLeases.
func ReadWithoutLeases() client.ReadOption { return api.ReadWithoutLeases() }

// ConvertList returns a list that applies convert to each item of l.
func ConvertList[T, U any](l *client.List[T], convert func(T) U) *client.List[U] {
	items := func(yield func(U, error) bool) {
		for item, err := range l.All() {
			var converted U
			if err == nil {
				converted = convert(item)
			}
			if !yield(converted, err) {
				return
			}
		}
	}
	return (*client.List[U])(clientapi.NewList(items, l.ReadInfo))
}
