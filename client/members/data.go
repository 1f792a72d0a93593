package members

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	// watchStallTimeout is how long a rejoin waits for a watch that delivers nothing.
	watchStallTimeout = 5 * time.Second
	// maxOwnTokens limits how many of the member's grants a delayed event can be attributed to.
	maxOwnTokens = 16
)

// memberData is a member's latest data, which a rejoin publishes. The member learns of writes from its own
// calls and from a watch, in any order, so it compares their versions. It is safe for concurrent use.
type memberData struct {
	mu    sync.Mutex
	bytes []byte
	// version is the highest version of the member's data. watchedVersion is the highest version that the
	// watch has delivered.
	version, watchedVersion client.Version
	ownTokens               []client.Token
	// watchedToken is the newest grant that the watch has delivered. It has delivered all earlier writes.
	watchedToken client.Token
}

func (d *memberData) load() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.bytes
}

func (d *memberData) addOwnToken(token client.Token) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ownTokens = append(d.ownTokens[max(0, len(d.ownTokens)+1-maxOwnTokens):], token)
}

// recordWrite records a write unless a newer one is known. The version is 0 if the write cleared the data
// or its outcome is unknown.
func (d *memberData) recordWrite(data []byte, version client.Version) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recordWriteLocked(data, version)
}

func (d *memberData) recordWriteLocked(data []byte, version client.Version) {
	if version == 0 || version > d.version {
		d.bytes, d.version = slices.Clone(data), max(d.version, version)
	}
}

// recordEvent records the writes that were made with one of the member's tokens.
func (d *memberData) recordEvent(e client.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	recordValue := func(value *client.Value, token client.Token) {
		d.watchedVersion = max(d.watchedVersion, value.Version)
		if slices.Contains(d.ownTokens, token) {
			d.recordWriteLocked(value.Data, value.Version)
		}
	}
	for _, l := range e.Locks {
		if l.Value != nil {
			recordValue(l.Value, l.Value.GrantToken)
		}
		for _, holder := range l.Holders {
			d.watchedToken = max(d.watchedToken, holder.Token)
		}
	}
	switch {
	case e.Kind == client.EventGranted:
		d.watchedToken = max(d.watchedToken, e.Token)
	case e.Kind == client.EventValueSet && e.Value != nil:
		recordValue(e.Value, e.Token)
	// A clear has no version, but it precedes any write that the watch has yet to deliver.
	case e.Kind == client.EventValueCleared && e.Reason == 0 && slices.Contains(d.ownTokens, e.Token) && d.watchedVersion >= d.version:
		d.bytes = nil
	}
}

func (d *memberData) hasWatchedGrant(token client.Token) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.watchedToken >= token
}

// watchData records each value that is written with the member's token.
func (m *Membership) watchData() {
	defer close(m.watchProgressCh)
	for e, err := range m.client.Watch(m.rejoinCtx, m.path, client.WatchExact(), client.WatchListing()) {
		if gap, ok := errors.AsType[*client.CompactedError](err); ok {
			e.Locks = gap.Locks // after a restore, older data has a lower version
		}
		m.latestData.recordEvent(e)
		select {
		case m.watchProgressCh <- struct{}{}:
		default:
		}
	}
}

// awaitWatchedData waits until the watch has delivered the writes that preceded the latest grant. It gives up
// if the watch has failed or stalls, so that the member can still rejoin.
func (m *Membership) awaitWatchedData(ctx context.Context) {
	for m.watchesData && !m.latestData.hasWatchedGrant(m.latestGrant.Load().Token()) {
		select {
		case _, isWatching := <-m.watchProgressCh:
			if !isWatching {
				return
			}
		case <-clientapi.Of(m.client).Clock().After(watchStallTimeout):
			return
		case <-ctx.Done():
			return
		}
	}
}

// writeData publishes the latest data under a new grant, and makes it the result of Grant.
func (m *Membership) writeData(ctx context.Context, grant *client.Grant) error {
	if m.publishedGrant.Load() == grant { // the application may have written since
		return nil
	}
	options := []client.ValueOption{client.UntilReleased()}
	if m.watchesData && m.publishedGrant.Load() != nil { // another process may already be writing with the new token
		current, err := m.client.Value(ctx, m.path)
		if err != nil {
			return err
		}
		if current.GrantToken == grant.Token() {
			m.latestData.recordWrite(current.Data, current.Version)
		}
		options = append(options, client.IfVersion(current.Version))
	}
	if data := m.latestData.load(); len(data) > 0 { // the application may have cleared it
		version, err := grant.SetValue(ctx, data, options...)
		if err != nil {
			return err
		}
		m.latestData.recordWrite(data, version)
	}
	if !m.isStrict { // only now, because a failed attempt above must not count as the latest write
		clientapi.Of(m.client).OnValueWrite(grant, m.latestData.recordWrite)
	}
	m.publishedGrant.Store(grant)
	return nil
}

// SetData changes the member's data, which must be 1 to [client.MaxValueBytes] bytes long. A rejoin publishes the latest
// data. It returns the same errors as [client.Grant.SetValue], so retry after [client.ErrLost] unless the membership has ended.
// It returns [client.ErrInvalid] after Withdraw or Leave.
func (m *Membership) SetData(ctx context.Context, data []byte) error {
	select {
	case m.setDataSem <- struct{}{}:
		defer func() { <-m.setDataSem }()
	case <-ctx.Done():
		return &client.Error{Op: "set data", Path: m.path, Err: client.ErrUnavailable, Detail: "the request was not sent", Cause: ctx.Err()}
	}
	if m.isLeaving.Load() {
		return &client.Error{Op: "set data", Path: m.path, Err: client.ErrInvalid, Detail: "the member has withdrawn or left"}
	}
	_, err := m.Grant().SetValue(ctx, data, client.UntilReleased())
	return err
}
