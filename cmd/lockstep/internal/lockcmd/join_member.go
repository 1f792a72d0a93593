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
)

// groupMember is a non-strict member. If the cluster is unavailable at startup, it joins in the background.
type groupMember struct {
	conn  *cli.Connector
	out   cli.Output
	path  string
	flags lockFlags

	// valid is canceled when the command must stop.
	valid context.Context
	end   context.CancelCauseFunc

	// client and joined are nil until the member has connected and joined. While it is joining in the
	// background, only that goroutine may use them. It closes joinEnded when it returns.
	client     *client.Client
	joined     *members.Membership
	cancelJoin context.CancelFunc
	joinEnded  chan struct{}
}

// startMember returns once the command may start. at is the path of the member's lock. Unless it
// returns an error, the caller must close the member.
func startMember(ctx context.Context, conn *cli.Connector, out cli.Output, at string, f lockFlags) (*groupMember, error) {
	m := &groupMember{conn: conn, out: out, path: at, flags: f, joinEnded: make(chan struct{})}
	m.valid, m.end = context.WithCancelCause(context.Background())
	// Any signal cancels ctx, but the command may keep running after SIGHUP.
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	m.cancelJoin = cancel
	err := m.joinAtStartup(ctx)
	if isOutage(err) && !errors.Is(err, client.ErrLost) && ctx.Err() == nil {
		out.Notef("starting the command now, and joining the group when the cluster is available: %s", cli.Message(err))
		go m.joinInBackground(background)
		return m, nil
	}
	close(m.joinEnded)
	if err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

func (m *groupMember) joinAtStartup(ctx context.Context) (err error) {
	connecting, cancel := m.flags.connectContext(ctx)
	defer cancel()
	m.client, err = connectJob(connecting, m.conn, m.out)
	if err != nil {
		return err
	}
	m.joined, err = m.flags.awaitJoin(ctx, m.out, m.path, func(opts ...members.Option) (*members.Membership, error) {
		return m.join(ctx, opts...)
	})
	return err
}

// joinInBackground tries to join until ctx is done or another process turns out to have the name. Like a
// rejoin, it also retries errors that need an operator, so that an ACL mistake cannot stop a whole fleet.
func (m *groupMember) joinInBackground(ctx context.Context) {
	defer close(m.joinEnded)
	// A crashed predecessor keeps the name for a full TTL after the outage, even if --wait is shorter.
	wait := max(m.flags.wait, m.flags.ttl+nameSlack)
	lockOptions := members.WithLockOptions(client.WithWait(wait), client.WithLink(m.flags.jobLink(os.Getenv)))
	for reported := time.Now(); cli.Sleep(ctx, outagePause); {
		var err error
		if m.client == nil {
			m.client, err = m.conn.Open(ctx)
		}
		if err == nil {
			m.joined, err = m.join(ctx, lockOptions)
		}
		switch {
		case err == nil:
			m.out.Notef("%s has joined the group", m.path)
			return
		case errors.Is(err, members.ErrNameInUse):
			m.end(err)
			return
		case ctx.Err() == nil && time.Since(reported) >= statusInterval:
			reported = time.Now()
			m.out.Notef("trying to join the group (the command is still running): %s", cli.Message(err))
		}
	}
}

func (m *groupMember) join(ctx context.Context, opts ...members.Option) (*members.Membership, error) {
	opts = append(opts, members.WatchData(), members.OnStatus(statusReporter(m.out, m.path)))
	joined, err := members.Join(withInheritedSpan(ctx), m.client, lockpath.Parent(m.path), path.Base(m.path), m.flags.value, opts...)
	if err == nil {
		context.AfterFunc(joined.Context(), func() { m.end(context.Cause(joined.Context())) })
	}
	return joined, err
}

// stopJoining cancels a background join and returns the membership, or nil if the member has not joined.
func (m *groupMember) stopJoining() *members.Membership {
	m.cancelJoin()
	<-m.joinEnded
	return m.joined
}

func (m *groupMember) withdraw() {
	if joined := m.stopJoining(); joined != nil {
		withdrawAddress(m.out, joined)
	}
}

// close releases the name without waiting for a frozen group.
func (m *groupMember) close() {
	m.stopJoining()
	if m.client != nil {
		_ = m.client.Close() // always returns nil
	}
}
