package members

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/client"
)

const (
	gateName = ".gate"
	// nameWait outlasts a session with the default TTL, and a change of leader.
	nameWait = 20 * time.Second
)

// ErrNameInUse is returned by Join if another process keeps the name.
var ErrNameInUse = errors.New("another process has this name")

// Membership is one stay of this process in a group. It is safe for concurrent use.
type Membership struct {
	client *client.Client
	grant  *client.Grant
	valid  context.Context
}

// Path returns the lock of a member. It returns client.ErrInvalid if the name is empty, has a slash, or begins with a dot.
func Path(group, name string) (string, error) {
	if !isName(name) {
		return "", &client.Error{
			Err: client.ErrInvalid, Detail: fmt.Sprintf("invalid name %q of a member: want one segment of a path, without a leading dot", name),
		}
	}
	return group + "/" + name, nil
}

func isName(name string) bool { return name != "" && name[0] != '.' && !strings.Contains(name, "/") }

// Join adds this process to the group at a path. Others see data, such as an address, which has 1 to client.MaxValue bytes.
//
// After a restart, the name may still belong to the old session. Join waits 20 seconds for it; client.WithWait changes that. The
// options apply to the member's lock. Join also waits while the group is frozen, until ctx ends. Afterwards ctx has no effect.
//
// It returns ErrNameInUse, or an error of Path, client.Client.Acquire or client.Grant.SetValue.
func Join(ctx context.Context, c *client.Client, group, name string, data []byte, opts ...client.LockOption) (*Membership, error) {
	at, err := Path(group, name)
	if err != nil {
		return nil, err
	}
	grant, err := c.Acquire(ctx, at, append([]client.LockOption{client.WithWait(nameWait)}, opts...)...)
	if ctx.Err() == nil && (errors.Is(err, client.ErrTimeout) || errors.Is(err, client.ErrHeld)) {
		return nil, fmt.Errorf("joining %s as %s: %w: give each process its own: %w", group, name, ErrNameInUse, err)
	}
	if err != nil {
		return nil, err
	}
	m, err := Enter(ctx, c, grant, data)
	if err != nil {
		_ = grant.Release(context.WithoutCancel(ctx)) // the grant ends with its session at the latest
		return nil, err
	}
	return m, nil
}

// Enter is the second half of Join, for a caller that holds the lock at Path exclusively. The caller must release that grant after
// an error, and when the membership's context ends. client.WithWait limits the wait for a frozen group.
func Enter(ctx context.Context, c *client.Client, grant *client.Grant, data []byte, opts ...client.LockOption) (*Membership, error) {
	if len(data) == 0 {
		return nil, &client.Error{Op: "join", Path: grant.Path(), Err: client.ErrInvalid, Detail: "the data of a member must not be empty"}
	}
	m := &Membership{client: c, grant: grant}
	err := m.passGate(ctx, func() error {
		_, err := grant.SetValue(ctx, data, client.UntilReleased())
		return err
	}, opts...)
	if err != nil {
		return nil, err
	}
	m.valid = grant.Context()
	return m, nil
}

// Context returns a context that ends when this process can no longer be sure that it is a member, before others see it go. Stop the
// work then, and join again. After a pause of the process it may end late: see client.Grant.Context.
func (m *Membership) Context() context.Context { return m.valid }

// Grant returns the grant of the member's lock, with its token, floor and validity.
func (m *Membership) Grant() *client.Grant { return m.grant }

// Leave waits until the group is not frozen, and leaves it. If ctx ends first, the process stays a member. Leave does nothing if the
// membership is over. It returns the errors of client.Lock.Acquire and client.Grant.Release.
func (m *Membership) Leave(ctx context.Context) error {
	select {
	case <-m.valid.Done():
		return nil
	default:
		return m.passGate(ctx, func() error { return m.grant.Release(ctx) })
	}
}

// passGate makes a change while the group is not frozen. The gate and the member's lock have one session, so a process that has lost
// the gate can no longer make the change.
func (m *Membership) passGate(ctx context.Context, change func() error, opts ...client.LockOption) error {
	gate := m.grant.Session().Lock(lockpath.Parent(m.grant.Path())+"/"+gateName, client.WithMode(client.ModeShared))
	for tries := 0; ; tries++ {
		err := gate.Do(ctx, func(context.Context, *client.Grant) error { return change() }, opts...)
		if errors.Is(err, client.ReasonMoved) {
			return m.gateMoved(gate.Path())
		}
		if !errors.Is(err, client.ReasonDeadlock) || !m.client.Backoff(ctx, tries) {
			return err
		}
	}
}

// gateMoved returns the error for a gate that another cluster owns. A held lock never moves, so it is apart, or the member is out.
func (m *Membership) gateMoved(gate string) error {
	if !m.grant.Held() {
		return &client.Error{Op: "pass", Path: gate, Err: client.ErrLost, Detail: "the group has moved to another cluster: join again"}
	}
	return &client.Error{
		Op: "pass", Path: gate, Err: client.ErrInvalid, Reason: client.ReasonCrossShard,
		Detail: "the group is a spread namespace, but its members need one cluster: use a path below it as the group",
	}
}
