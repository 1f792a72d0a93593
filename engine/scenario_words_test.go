package engine

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
)

// words holds a directive's positional arguments and named options.
type words struct {
	t       *testing.T
	names   []string
	options map[string]string
}

func parse(t *testing.T, line string) words {
	t.Helper()
	w := words{t: t, options: map[string]string{}}
	for _, f := range strings.Fields(line) {
		if k, v, found := strings.Cut(f, "="); found {
			w.options[k] = v
		} else {
			w.names = append(w.names, f)
		}
	}
	return w
}

func (w words) name(i int) string {
	w.t.Helper()
	require.Greater(w.t, len(w.names), i, "too few words in %v", w.names)
	return w.names[i]
}

// lease parses lease commands. The name is used as the secret.
func (s *scenario) lease(w words) Command {
	hash, principal := sha256.Sum256([]byte(w.name(1))), w.text("principal", "p")
	path, token := w.text("path", ""), Token(w.number("token", 0))
	switch w.name(0) {
	case "extend-lease":
		return &ExtendLease{
			SecretHash: hash, Principal: principal, Path: path, Token: token, Hold: w.duration("hold", 0), Nonce: w.number("nonce", 0),
			Adopter: w.number("adopter", 0),
		}
	case "release-lease":
		return &ReleaseLease{SecretHash: hash, Principal: principal, Path: path, Token: token, Adopter: w.number("adopter", 0)}
	}
	a := s.acquire(w).(*Acquire)
	return &AcquireLease{
		SecretHash: hash, Principal: principal, Label: w.text("label", ""),
		Path: a.Path, Mode: a.Mode, Permits: a.Permits, TotalPermits: a.TotalPermits, AdditionalLocks: a.AdditionalLocks,
		Wait: a.Wait, Priority: a.Priority, Hold: a.Hold, LockDelay: a.LockDelay,
		Data: w.text("value", ""), CheckVersion: w.text("version", "") != "", IfVersion: Version(w.number("version", 0)),
	}
}

// keys parses changes such as /a:put. The name is the secret. The options apply to all keys.
func (s *scenario) keys(w words) *ChangeKeys {
	c := &ChangeKeys{SecretHash: sha256.Sum256([]byte(w.name(1))), Principal: w.text("principal", "p"), IsRetry: w.has("again")}
	for _, name := range w.names[2:] {
		if path, action, _ := strings.Cut(name, ":"); path[0] == '/' {
			k := changeOf(s.engine, path, KeyAction(slices.Index([]string{"", "put", "hold", "delete"}, action)), w.duration("hold", 0))
			if w.has("free") {
				k.ExpectedToken, k.ExpectedExpiry, k.ExpectedBlocked = 0, 0, false
			}
			k.ExpectedToken, k.ExpectedExpiry = Token(w.number("token", uint64(k.ExpectedToken))),
				LogTime(w.duration("until", time.Duration(k.ExpectedExpiry)))
			k.Data, k.Forced = w.text("value", ""), w.has("forced")
			c.Keys = append(c.Keys, k)
		}
	}
	return c
}

// acl parses rules such as team-a:/team-a:acquire,value.
func (s *scenario) acl(w words) Command {
	s.t.Helper()
	_, version := s.engine.ACL()
	c := &SetACL{Request: s.header(w), Version: w.number("version", version), AllowLockout: w.has("sure")}
	for _, name := range w.names[2:] {
		parts := strings.Split(name, ":")
		if len(parts) == 3 && parts[1] == "quota" {
			c.ACL.Quotas = append(c.ACL.Quotas, quota(s.t, parts[0], parts[2]))
		} else if len(parts) == 3 {
			verbs, found := byName[authz.Permissions](parts[2])
			require.True(s.t, found, parts[2])
			c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: parts[0], Path: parts[1], Permissions: verbs})
		}
	}
	c.ACL.Sort()
	return c
}

// quota parses limits such as locks-2,waiters-1. The name "below" sets PriorityBelow.
func quota(t *testing.T, principal, bounds string) authz.Quota {
	t.Helper()
	w := parse(t, strings.NewReplacer(",", " ", "-", "=").Replace(bounds))
	bound := func(name string) uint32 { return uint32(w.number(name, 0)) }
	if strings.HasPrefix(principal, "/") {
		return authz.Quota{Namespace: principal, Locks: bound("locks"), Limiters: bound("limiters"), Runs: bound("runs")}
	}
	return authz.Quota{
		Principal: principal, Sessions: bound("sessions"), Locks: bound("locks"), Waiters: bound("waiters"),
		Watches: bound("watches"), Requests: bound("requests"), PriorityBelow: bound("below"), Limiters: bound("limiters"), Runs: bound("runs"),
	}
}

// printFilteredView prints everything that a principal sees.
func printFilteredView(b *strings.Builder, s *FilteredView, explain string) {
	for info := range s.Locks("/", "") {
		printLock(b, info)
	}
	for w := range s.Waiters("/", "", 0) {
		fmt.Fprintf(b, "%v\n", w)
	}
	for info := range s.Sessions(0) {
		fmt.Fprintf(b, "session=%d principal=%s grants=%d waiters=%d\n", info.ID, info.Principal, info.Grants, info.Waiters)
	}
	for _, d := range s.Deadlocks() {
		fmt.Fprintf(b, "%v\n", d)
	}
	for _, x := range s.Explain(explain, 10) {
		fmt.Fprintf(b, "%v waits because of", x.Waiter)
		for _, by := range x.Blockers {
			switch {
			case by.Holder != nil:
				fmt.Fprintf(b, " | %v, which waits for %q", by.Holder, by.WaitsFor)
			default:
				fmt.Fprintf(b, " | %s %v%v", by.Path, by.LockDelay, by.WaiterAhead)
			}
		}
		if x.HasHiddenBlockers {
			b.WriteString(" | something hidden")
		}
		b.WriteString("\n")
	}
}

// printUsage prints each principal's resource usage.
func printUsage(b *strings.Builder, e *Engine) {
	all := e.Usages()
	slices.SortFunc(all, func(a, b Usage) int { return strings.Compare(a.Principal, b.Principal) })
	for _, u := range all {
		fmt.Fprintf(b, "%v\n", u)
	}
}

func (w words) has(name string) bool { return slices.Contains(w.names, name) }

func (w words) number(name string, otherwise uint64) uint64 {
	w.t.Helper()
	v, found := w.options[name]
	if !found {
		return otherwise
	}
	n, err := strconv.ParseUint(v, 10, 64)
	require.NoError(w.t, err)
	return n
}

func (w words) duration(name string, otherwise time.Duration) time.Duration {
	w.t.Helper()
	v, found := w.options[name]
	if !found {
		return otherwise
	}
	d, err := time.ParseDuration(v)
	require.NoError(w.t, err)
	return d
}

func (w words) text(name, otherwise string) string {
	if v, found := w.options[name]; found {
		return v
	}
	return otherwise
}

func (w words) position(name string) (p Position) {
	if v, found := w.options[name]; found {
		_, err := fmt.Sscanf(v, "%d.%d", &p.Index, &p.Ordinal)
		require.NoError(w.t, err)
	}
	return p
}

// byName returns the value of an enumeration that prints as name.
func byName[E interface {
	~uint8
	String() string
}](name string) (value E, found bool) {
	for e := range E(255) {
		if e.String() == name {
			return e, true
		}
	}
	return 0, false
}
