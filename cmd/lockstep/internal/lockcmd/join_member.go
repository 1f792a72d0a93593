package lockcmd

import (
	"context"
	"errors"
	"os"
	"path"
	"time"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/members"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientapi"
)

// groupMember is a non-strict member. If the cluster is unavailable at startup, it joins in the background.
type groupMember struct {
	conn     *cli.Connector
	out      cli.Output
	lockPath string
	flags    lockFlags

	// commandCtx is canceled when the command must stop.
	commandCtx  context.Context
	stopCommand context.CancelCauseFunc

	// client and membership are nil until the member has connected and joined. While it is joining in
	// the background, only that goroutine may use them. It closes joinDoneCh when it returns.
	client     *client.Client
	membership *members.Membership
	cancelJoin context.CancelFunc
	joinDoneCh chan struct{}
}

// startGroupMember returns once the command may start. Unless it returns an error, the caller must
// close the member.
func startGroupMember(ctx context.Context, conn *cli.Connector, out cli.Output, memberPath string, f lockFlags) (*groupMember, error) {
	m := &groupMember{conn: conn, out: out, lockPath: memberPath, flags: f, joinDoneCh: make(chan struct{})}
	m.commandCtx, m.stopCommand = context.WithCancelCause(context.Background())
	// Any signal cancels ctx, but the command may keep running after SIGHUP.
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	m.cancelJoin = cancel
	err := m.joinAtStartup(ctx)
	if isOutage(err) && !errors.Is(err, client.ErrLost) && ctx.Err() == nil {
		out.Notef("starting the command now, and joining the group when the cluster is available: %s", cli.FormatError(err))
		go m.joinInBackground(background)
		return m, nil
	}
	close(m.joinDoneCh)
	if err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

func (m *groupMember) joinAtStartup(ctx context.Context) (err error) {
	connectCtx, cancel := m.flags.connectContext(ctx)
	defer cancel()
	m.client, err = connectWithProgress(connectCtx, m.conn, m.out)
	if err != nil {
		return err
	}
	m.membership, err = m.flags.joinWithProgress(ctx, m.out, m.lockPath, func(opts ...members.Option) (*members.Membership, error) {
		return m.join(ctx, opts...)
	})
	return err
}

// joinInBackground tries to join until ctx is done or another process turns out to have the name. Like a
// rejoin, it also retries errors that need an operator, so that an ACL mistake cannot stop a whole fleet.
func (m *groupMember) joinInBackground(ctx context.Context) {
	defer close(m.joinDoneCh)
	// A crashed predecessor keeps the name for a full TTL after the outage, even if --wait is shorter.
	wait := max(m.flags.maxWait, m.flags.ttl+memberNameReleaseMargin)
	lockOptions := members.WithLockOptions(client.WithWait(wait), client.WithLink(m.flags.jobLink(os.Getenv)))
	for reportedAt := time.Now(); cli.Sleep(ctx, outageRetryInterval); {
		var err error
		if m.client == nil {
			m.client, err = m.conn.Open(ctx)
		}
		if err == nil {
			m.membership, err = m.join(ctx, lockOptions)
		}
		switch {
		case err == nil:
			m.out.Notef("%s has joined the group", m.lockPath)
			return
		case errors.Is(err, members.ErrNameInUse):
			m.stopCommand(err)
			return
		case ctx.Err() == nil && time.Since(reportedAt) >= outageReportInterval:
			reportedAt = time.Now()
			m.out.Notef("trying to join the group (the command is still running): %s", cli.FormatError(err))
		}
	}
}

func (m *groupMember) join(ctx context.Context, opts ...members.Option) (*members.Membership, error) {
	watchData := func(membership *members.Membership) { clientapi.Of(membership).WatchData() }
	opts = append(opts, watchData, members.OnStatus(newRejoinReporter(m.out, m.lockPath)))
	joined, err := members.Join(withInheritedSpan(ctx), m.client, lockpath.Parent(m.lockPath),
		path.Base(m.lockPath), m.flags.lockValue, opts...)
	if err == nil {
		context.AfterFunc(joined.Context(), func() { m.stopCommand(context.Cause(joined.Context())) })
	}
	return joined, err
}

// stopJoining cancels a background join and returns the membership, or nil if the member has not joined.
func (m *groupMember) stopJoining() *members.Membership {
	m.cancelJoin()
	<-m.joinDoneCh
	return m.membership
}

func (m *groupMember) unpublishIfJoined() {
	if joined := m.stopJoining(); joined != nil {
		unpublishAddress(m.out, joined)
	}
}

// close releases the name without waiting for a frozen group.
func (m *groupMember) close() {
	m.stopJoining()
	if m.client != nil {
		_ = m.client.Close() // always returns nil
	}
}
