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

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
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

// rateLimit parses take and reset commands. The name is the request ID. Each limit is a path with
// optional overrides, such as /a:rate-3,cost-2.
func (s *scenario) rateLimit(w words) Command {
	hash, principal := sha256.Sum256([]byte(w.name(1))), w.text("principal", "p")
	if w.name(0) == "reset" {
		periodMs := periodMsOf(w.duration("per", time.Second))
		return &ResetLimiter{Principal: principal, RequestHash: hash, Path: w.name(2), Key: w.text("key", ""), PeriodMs: periodMs}
	}
	c := &TakePermits{Principal: principal, RequestHash: hash, Wait: s.wait(w), Withdraw: w.has("withdraw"), Peek: w.has("peek")}
	for _, name := range w.names[2:] {
		path, settings, _ := strings.Cut(name, ":")
		if path[0] != '/' {
			continue
		}
		own := parse(s.t, strings.NewReplacer(",", " ", "-", "=").Replace(settings))
		number := func(name string, otherwise uint64) uint64 { return own.number(name, w.number(name, otherwise)) }
		c.Limits = append(c.Limits, RateLimit{
			Path: path, Key: w.text("key", ""), Rate: number("rate", 1), Period: own.duration("per", w.duration("per", time.Second)),
			Burst: number("burst", number("rate", 1)), Cost: number("cost", 1),
		})
	}
	return c
}

// run parses run record commands. The name is the principal, and the nonce defaults to the token.
func (s *scenario) run(w words) Command {
	principal, path, id := w.name(1), w.name(2), w.name(3)
	token, nonce := Token(w.number("token", 1)), w.text("nonce", w.text("token", "1"))
	switch w.name(0) {
	case "start-run":
		return &StartRun{
			Principal: principal, Path: path, ID: id, Token: token, NonceHash: nonce,
			Retry: w.has("retry"), Rerun: w.has("rerun"), RetentionMs: uint64(w.duration("retention", 0).Milliseconds()),
		}
	case "finish-run":
		outcome, _ := byName[RunState](w.text("as", "succeeded"))
		return &FinishRun{Principal: principal, Path: path, ID: id, NonceHash: nonce, Outcome: outcome}
	default:
		return &DeleteRun{Principal: principal, Path: path, ID: id, Token: token, ClearFloor: w.has("floor"), Prune: w.has("prune")}
	}
}

// routes parses routing commands. The cluster under test is named "here".
func (s *scenario) routes(w words) Command {
	name, number := w.text("federation", "f"), Token(w.number("number", 0))
	switch w.name(0) {
	case "require-routes":
		return &RequireRoutes{Federation: name, Cluster: "here"}
	case "init-routes":
		return &InitRoutes{Request: s.header(w), Federation: name, Cluster: "here"}
	case "cluster":
		news := routes.Cluster{Name: w.name(2), Epoch: w.number("epoch", 1), StateChanges: uint32(w.number("stage", 0))}
		return &SetClusters{Request: s.header(w), Federation: name, Clusters: routes.Clusters{news}}
	case "routes":
		return &SetRoutes{Request: s.header(w), Table: s.table(w)}
	case "activate":
		c := &ActivateCluster{Request: s.header(w), Table: s.table(w), OldClusterStopped: w.has("stopped"), NewFederation: w.has("first")}
		c.Table.Cluster, c.Table.Active = w.text("cluster", "here"), false
		c.Token = Token(w.number("clock", 0))
		return c
	case "spread":
		return &SpreadNamespace{Request: s.header(w), Path: w.name(2)}
	case "drain":
		return &Drain{
			Request: s.header(w), Range: rangeOf(w.name(2)), TargetCluster: w.text("to", "there"), DrainNumber: number,
			Timeout: w.duration("for", time.Minute), Writable: w.has("writable"),
		}
	case "give":
		return &TransferRange{Request: s.header(w), DrainNumber: number}
	case "accept":
		return &AcceptRange{
			Request: s.header(w), Range: rangeOf(w.name(2)), RouteVersion: number,
			Digest: w.number("digest", 0), CopyRequests: w.number("recopies", 0), AllowLoss: w.has("allow-loss"),
		}
	}
	c := &CopyValues{Request: s.header(w), Range: rangeOf(w.name(2)), FencingNumber: number}
	for _, text := range w.names[3:] {
		path, data, version := s.triple(text)
		c.Values = append(c.Values, CopiedValue{Path: path, Data: data, Version: Version(version), Principal: "writer"})
	}
	return c
}

// table parses routes such as /a:there:7, using the engine's current cluster list. The first route
// must be for "/". The form /a:here<there:7 is a pending route with digest 0.
func (s *scenario) table(w words) routes.Table {
	table := routes.Table{Federation: "f", Cluster: "there", Active: !w.has("unconfirmed"), LastToken: w.number("counter", 0)}
	table.Clusters = s.engine.Routes().Clusters.Merge()
	if w.has("outdated") {
		table.Clusters[0].Epoch--
	}
	for _, text := range w.names[2:] {
		if text[0] == '/' {
			r, owner, number := s.triple(text)
			owner, source, _ := strings.Cut(owner, "<")
			table.Routes = table.Routes.With(routes.Route{Range: rangeOf(r), Cluster: owner, Version: number, SourceCluster: source})
		}
	}
	return table
}

func (s *scenario) triple(text string) (first, second string, third uint64) {
	parts := strings.Split(text, ":")
	require.Len(s.t, parts, 3)
	third, err := strconv.ParseUint(parts[2], 10, 64)
	require.NoError(s.t, err)
	return parts[0], parts[1], third
}

// rangeOf parses a range such as /a or /a@16+8, which means 8 slots starting at slot 16.
func rangeOf(text string) (r routes.Range) {
	prefix, slots, _ := strings.Cut(text, "@")
	_, _ = fmt.Sscanf(slots, "%d+%d", &r.FirstSlot, &r.SlotCount)
	r.Prefix = prefix
	return r
}

func printTable(b *strings.Builder, v *FilteredView) {
	table := v.Routes()
	fmt.Fprintf(b, "confirmed=%v counter=%d drain=%d\n", table.Active, table.LastToken, v.Draining().DrainNumber)
	for _, r := range table.Routes {
		fmt.Fprintf(b, "%v to %s number=%d\n", r.Range, r.Cluster, r.Version)
	}
}

// mayGive returns the result of RejectGive for an empty target.
func mayGive(v *View, number Token) string {
	if rejection := v.RejectGive(&TransferRange{DrainNumber: number}); rejection != nil {
		return rejection.Detail + "\n"
	}
	return "needs the log\n"
}

// Revocation describes a pending revocation as reported to the holder.
type Revocation struct {
	Number uint64
	Token  Token
	// Age has the same meaning as Event.OwnerAge.
	Age uint64
}

// SessionRevocations returns a session's pending revocations in order, up to the given maximum.
func (st *state) SessionRevocations(id SessionID, most int) (revocations []Revocation) {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return nil
	}
	for number, token := range cow.All(&s.own.revocations) {
		if len(revocations) == most {
			break
		}
		path, _ := s.grantPath(token)
		l, _ := cow.Get(&st.locks, path)
		g, _ := l.holders.get(token)
		revocations = append(revocations, Revocation{number, token, g.revocationReason.ageAfter(g.age)})
	}
	return revocations
}
