package admin

import (
	"context"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

// Usage counts the resources of a principal, including those that outlived its sessions.
type Usage struct {
	Principal string `json:"principal"`
	Sessions  uint32 `json:"sessions"`
	Leases    uint32 `json:"leases,omitempty"`
	// Locks counts towards its quota: the locks that it holds, waits for or has left behind.
	Locks   uint32 `json:"locks"`
	Waiters uint32 `json:"waiters"`
	// Left counts those that outlived their sessions: persistent locks and lock delays.
	Left       uint32 `json:"left"`
	Values     uint32 `json:"values"`
	ValueBytes uint64 `json:"value_bytes"`
	Rules      uint32 `json:"rules"`
	// Memory is the number of bytes that its locks, waiting requests and unread answers take.
	Memory uint64 `json:"memory_bytes"`
	// Requests is its recent request rate at the leader, per second.
	Requests float64 `json:"requests_per_second"`
	// Busiest is the address of the machine from which most of them came, or "" if there is no such machine.
	Busiest string `json:"busiest,omitempty"`
}

// Left is a lock, lock delay, value or set of rules that outlives the session that created it.
type Left struct {
	Path string   `json:"path"`
	Kind LeftKind `json:"kind"`
	// Token identifies the persistent grant, or the grant that the lock delay follows.
	Token client.Token `json:"token,omitempty"`
	// Principal is charged for it.
	Principal string `json:"principal"`
}

// LeftKind says what was left behind.
type LeftKind uint8

const (
	// LeftLock is a persistent lock whose session has ended.
	LeftLock LeftKind = 1
	// LeftLockDelay is a lock delay.
	LeftLockDelay LeftKind = 2
	// LeftValue is the value of a lock.
	LeftValue LeftKind = 3
	// LeftRules are the rules of a namespace or of a lock.
	LeftRules LeftKind = 4
)

var leftNames = []string{LeftLock: "lock", LeftLockDelay: "lock delay", LeftValue: "value", LeftRules: "rules"}

// String returns the name of the kind.
func (k LeftKind) String() string {
	if k == 0 || int(k) >= len(leftNames) {
		return fmt.Sprintf("unknown(%d)", uint8(k))
	}
	return leftNames[k]
}

// MarshalText implements encoding.TextMarshaler.
func (k LeftKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// ListLeft lists what outlives the session that made it, at and below prefix. With a principal, it lists only what is
// charged to that principal. The ReadInfo describes the last page. It returns the same errors as
// [client.Client.ListLocks].
func (a *Client) ListLeft(ctx context.Context, prefix, principal string, opts ...client.ReadOption) ([]Left, client.ReadInfo, error) {
	const op = "list what was left behind"
	if err := a.backend.CheckString(op, "the principal", principal); err != nil {
		return nil, client.ReadInfo{}, err
	}
	var all []Left
	var last *lockstepv1.Left
	for {
		f, err := a.backend.Read(ctx, op, prefix, opts, func(consistency *lockstepv1.Consistency, pageSize uint32) *lockstepv1.ClientFrame {
			m := &lockstepv1.ListLeft{Prefix: prefix, Principal: principal, Consistency: consistency, Limit: pageSize, After: last}
			return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLeft{ListLeft: m}}
		})
		page, err := expect(op, f.GetLeftList(), err)
		if err != nil {
			return nil, client.ReadInfo{}, err
		}
		for _, l := range page.GetLeft() {
			all = append(all, leftInfo(l))
			last = l
		}
		if !page.GetMore() || len(page.GetLeft()) == 0 {
			return all, a.backend.ReadInfo(page.GetInfo()), nil
		}
	}
}

// Free removes something that was left behind: it frees a persistent lock, clears a value, or removes rules. A lock
// delay expires by itself, so nothing happens to it. It returns the same errors as Revoke, SetValue and SetRules.
func (a *Client) Free(ctx context.Context, l Left) error {
	switch l.Kind {
	case LeftLock:
		_, err := a.Revoke(ctx, l.Path, l.Token)
		return err
	case LeftValue:
		s, err := a.backend.Session(ctx)
		if err == nil {
			_, err = s.SetValue(ctx, l.Path, nil)
		}
		return err
	case LeftRules:
		return a.SetRules(ctx, l.Path, RuleNone())
	case LeftLockDelay:
	}
	return nil
}
