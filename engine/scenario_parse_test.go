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

type directiveArgs struct {
	t          *testing.T
	positional []string
	options    map[string]string
}

func parseDirective(t *testing.T, line string) directiveArgs {
	t.Helper()
	w := directiveArgs{t: t, options: map[string]string{}}
	for _, f := range strings.Fields(line) {
		if k, v, found := strings.Cut(f, "="); found {
			w.options[k] = v
		} else {
			w.positional = append(w.positional, f)
		}
	}
	return w
}

func (a directiveArgs) arg(i int) string {
	a.t.Helper()
	require.Greater(a.t, len(a.positional), i, "too few words in %v", a.positional)
	return a.positional[i]
}

// parseLeaseCommand parses lease commands. The name is used as the secret.
func (s *scenario) parseLeaseCommand(w directiveArgs) Command {
	hash, principal := sha256.Sum256([]byte(w.arg(1))), w.textOption("principal", "p")
	path, token := w.textOption("path", ""), Token(w.numberOption("token", 0))
	switch w.arg(0) {
	case "extend-lease":
		return &ExtendLease{
			SecretHash: hash, Principal: principal, Path: path, Token: token, Hold: w.durationOption("hold", 0), Nonce: w.numberOption("nonce", 0),
			Adopter: w.numberOption("adopter", 0),
		}
	case "release-lease":
		return &ReleaseLease{SecretHash: hash, Principal: principal, Path: path, Token: token, Adopter: w.numberOption("adopter", 0)}
	}
	a := s.parseAcquire(w).(*Acquire)
	return &AcquireLease{
		SecretHash: hash, Principal: principal, Label: w.textOption("label", ""),
		Path: a.Path, Mode: a.Mode, Permits: a.Permits, TotalPermits: a.TotalPermits, AdditionalLocks: a.AdditionalLocks,
		Wait: a.Wait, Priority: a.Priority, Hold: a.Hold, LockDelay: a.LockDelay,
		Data: w.textOption("value", ""), CheckVersion: w.textOption("version", "") != "", IfVersion: Version(w.numberOption("version", 0)),
	}
}

// parseChangeKeys parses changes such as /a:put. The name is the secret. The options apply to all keys.
func (s *scenario) parseChangeKeys(w directiveArgs) *ChangeKeys {
	c := &ChangeKeys{SecretHash: sha256.Sum256([]byte(w.arg(1))), Principal: w.textOption("principal", "p"), IsRetry: w.hasFlag("again")}
	for _, name := range w.positional[2:] {
		if path, action, _ := strings.Cut(name, ":"); path[0] == '/' {
			k := newKeyChange(s.engine, path, KeyAction(slices.Index([]string{"", "put", "hold", "delete"}, action)), w.durationOption("hold", 0))
			if w.hasFlag("free") {
				k.ExpectedToken, k.ExpectedExpiry, k.ExpectedBlocked = 0, 0, false
			}
			k.ExpectedToken, k.ExpectedExpiry = Token(w.numberOption("token", uint64(k.ExpectedToken))),
				LogTime(w.durationOption("until", time.Duration(k.ExpectedExpiry)))
			k.Data, k.Forced = w.textOption("value", ""), w.hasFlag("forced")
			c.Keys = append(c.Keys, k)
		}
	}
	return c
}

// parseSetACL parses rules such as team-a:/team-a:acquire,value.
func (s *scenario) parseSetACL(w directiveArgs) Command {
	s.t.Helper()
	_, version := s.engine.ACL()
	c := &SetACL{Request: s.parseHeader(w), Version: w.numberOption("version", version), AllowLockout: w.hasFlag("sure")}
	for _, name := range w.positional[2:] {
		parts := strings.Split(name, ":")
		if len(parts) == 3 && parts[1] == "quota" {
			c.ACL.Quotas = append(c.ACL.Quotas, parseQuota(s.t, parts[0], parts[2]))
		} else if len(parts) == 3 {
			verbs, found := enumByName[authz.Permissions](parts[2])
			require.True(s.t, found, parts[2])
			c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: parts[0], Path: parts[1], Permissions: verbs})
		}
	}
	c.ACL.Sort()
	return c
}

// parseQuota parses limits such as locks-2,waiters-1. The name "below" sets PriorityBelow.
func parseQuota(t *testing.T, principal, bounds string) authz.Quota {
	t.Helper()
	w := parseDirective(t, strings.NewReplacer(",", " ", "-", "=").Replace(bounds))
	bound := func(name string) uint32 { return uint32(w.numberOption(name, 0)) }
	if strings.HasPrefix(principal, "/") {
		return authz.Quota{Namespace: principal, Locks: bound("locks"), Limiters: bound("limiters"), Runs: bound("runs")}
	}
	return authz.Quota{
		Principal: principal, Sessions: bound("sessions"), Locks: bound("locks"), Waiters: bound("waiters"),
		Watches: bound("watches"), Requests: bound("requests"), PriorityBelow: bound("below"), Limiters: bound("limiters"), Runs: bound("runs"),
	}
}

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

func printUsage(b *strings.Builder, e *Engine) {
	all := e.Usages()
	slices.SortFunc(all, func(a, b Usage) int { return strings.Compare(a.Principal, b.Principal) })
	for _, u := range all {
		fmt.Fprintf(b, "%v\n", u)
	}
}

func (a directiveArgs) hasFlag(name string) bool { return slices.Contains(a.positional, name) }

func (a directiveArgs) numberOption(name string, otherwise uint64) uint64 {
	a.t.Helper()
	v, found := a.options[name]
	if !found {
		return otherwise
	}
	n, err := strconv.ParseUint(v, 10, 64)
	require.NoError(a.t, err)
	return n
}

func (a directiveArgs) durationOption(name string, otherwise time.Duration) time.Duration {
	a.t.Helper()
	v, found := a.options[name]
	if !found {
		return otherwise
	}
	d, err := time.ParseDuration(v)
	require.NoError(a.t, err)
	return d
}

func (a directiveArgs) textOption(name, otherwise string) string {
	if v, found := a.options[name]; found {
		return v
	}
	return otherwise
}

func (a directiveArgs) positionOption(name string) (p Position) {
	if v, found := a.options[name]; found {
		_, err := fmt.Sscanf(v, "%d.%d", &p.Index, &p.Ordinal)
		require.NoError(a.t, err)
	}
	return p
}

func enumByName[E interface {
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

// parseRateLimitCommand parses take and reset commands. The name is the request ID. Each limit is a path with
// optional overrides, such as /a:rate-3,cost-2.
func (s *scenario) parseRateLimitCommand(w directiveArgs) Command {
	hash, principal := sha256.Sum256([]byte(w.arg(1))), w.textOption("principal", "p")
	if w.arg(0) == "reset" {
		periodMs := periodMillis(w.durationOption("per", time.Second))
		return &ResetLimiter{Principal: principal, RequestHash: hash, Path: w.arg(2), Key: w.textOption("key", ""), PeriodMs: periodMs}
	}
	c := &TakePermits{Principal: principal, RequestHash: hash, Wait: s.parseWait(w), Withdraw: w.hasFlag("withdraw"), Peek: w.hasFlag("peek")}
	for _, name := range w.positional[2:] {
		path, settings, _ := strings.Cut(name, ":")
		if path[0] != '/' {
			continue
		}
		own := parseDirective(s.t, strings.NewReplacer(",", " ", "-", "=").Replace(settings))
		number := func(name string, otherwise uint64) uint64 {
			return own.numberOption(name, w.numberOption(name, otherwise))
		}
		c.Limits = append(c.Limits, RateLimit{
			Path: path, Key: w.textOption("key", ""), Rate: number("rate", 1),
			Period: own.durationOption("per", w.durationOption("per", time.Second)),
			Burst:  number("burst", number("rate", 1)), Cost: number("cost", 1),
		})
	}
	return c
}

// parseRunCommand parses run record commands. The name is the principal, and the nonce defaults to the token.
func (s *scenario) parseRunCommand(w directiveArgs) Command {
	principal, path, id := w.arg(1), w.arg(2), w.arg(3)
	token, nonce := Token(w.numberOption("token", 1)), w.textOption("nonce", w.textOption("token", "1"))
	switch w.arg(0) {
	case "start-run":
		return &StartRun{
			Principal: principal, Path: path, ID: id, Token: token, NonceHash: nonce,
			Retry: w.hasFlag("retry"), Rerun: w.hasFlag("rerun"), RetentionMs: uint64(w.durationOption("retention", 0).Milliseconds()),
		}
	case "finish-run":
		outcome, _ := enumByName[RunState](w.textOption("as", "succeeded"))
		return &FinishRun{Principal: principal, Path: path, ID: id, NonceHash: nonce, Outcome: outcome}
	default:
		return &DeleteRun{Principal: principal, Path: path, ID: id, Token: token, ClearFloor: w.hasFlag("floor"), Prune: w.hasFlag("prune")}
	}
}

// parseRoutingCommand parses routing commands. The cluster under test is named "here".
func (s *scenario) parseRoutingCommand(w directiveArgs) Command {
	name, number := w.textOption("federation", "f"), Token(w.numberOption("number", 0))
	switch w.arg(0) {
	case "require-routes":
		return &RequireRoutes{Federation: name, Cluster: "here"}
	case "init-routes":
		return &InitRoutes{Request: s.parseHeader(w), Federation: name, Cluster: "here"}
	case "cluster":
		news := routes.Cluster{Name: w.arg(2), Epoch: w.numberOption("epoch", 1), StateChanges: uint32(w.numberOption("stage", 0))}
		return &SetClusters{Request: s.parseHeader(w), Federation: name, Clusters: routes.Clusters{news}}
	case "routes":
		return &SetRoutes{Request: s.parseHeader(w), Table: s.parseRoutingTable(w)}
	case "activate":
		c := &ActivateCluster{
			Request: s.parseHeader(w), Table: s.parseRoutingTable(w), OldClusterStopped: w.hasFlag("stopped"), NewFederation: w.hasFlag("first"),
		}
		c.Table.Cluster, c.Table.Active = w.textOption("cluster", "here"), false
		c.Token = Token(w.numberOption("clock", 0))
		return c
	case "spread":
		return &SpreadNamespace{Request: s.parseHeader(w), Path: w.arg(2)}
	case "drain":
		return &Drain{
			Request: s.parseHeader(w), Range: parseRange(w.arg(2)), TargetCluster: w.textOption("to", "there"), DrainNumber: number,
			Timeout: w.durationOption("for", time.Minute), Writable: w.hasFlag("writable"),
		}
	case "give":
		return &TransferRange{Request: s.parseHeader(w), DrainNumber: number}
	case "accept":
		return &AcceptRange{
			Request: s.parseHeader(w), Range: parseRange(w.arg(2)), RouteVersion: number,
			Digest: w.numberOption("digest", 0), CopyRequests: w.numberOption("recopies", 0), AllowLoss: w.hasFlag("allow-loss"),
		}
	}
	c := &CopyValues{Request: s.parseHeader(w), Range: parseRange(w.arg(2)), FencingNumber: number}
	for _, text := range w.positional[3:] {
		path, data, version := s.parseTriple(text)
		c.Values = append(c.Values, CopiedValue{Path: path, Data: data, Version: Version(version), Principal: "writer"})
	}
	return c
}

// parseRoutingTable parses routes such as /a:there:7, using the engine's current cluster list. The first route
// must be for "/". The form /a:here<there:7 is a pending route with digest 0.
func (s *scenario) parseRoutingTable(w directiveArgs) routes.Table {
	table := routes.Table{Federation: "f", Cluster: "there", Active: !w.hasFlag("unconfirmed"), LastToken: w.numberOption("counter", 0)}
	table.Clusters = s.engine.Routes().Clusters.Merge()
	if w.hasFlag("outdated") {
		table.Clusters[0].Epoch--
	}
	for _, text := range w.positional[2:] {
		if text[0] == '/' {
			r, owner, number := s.parseTriple(text)
			owner, source, _ := strings.Cut(owner, "<")
			table.Routes = table.Routes.WithRoute(routes.Route{Range: parseRange(r), Cluster: owner, Version: number, SourceCluster: source})
		}
	}
	return table
}

func (s *scenario) parseTriple(text string) (first, second string, third uint64) {
	parts := strings.Split(text, ":")
	require.Len(s.t, parts, 3)
	third, err := strconv.ParseUint(parts[2], 10, 64)
	require.NoError(s.t, err)
	return parts[0], parts[1], third
}

// parseRange parses a range such as /a or /a@16+8, which means 8 slots starting at slot 16.
func parseRange(text string) (r routes.Range) {
	prefix, slots, _ := strings.Cut(text, "@")
	_, _ = fmt.Sscanf(slots, "%d+%d", &r.FirstSlot, &r.SlotCount)
	r.Prefix = prefix
	return r
}

func printTable(b *strings.Builder, v *FilteredView) {
	table := v.Routes()
	fmt.Fprintf(b, "confirmed=%v counter=%d drain=%d\n", table.Active, table.LastToken, v.ActiveDrain().DrainNumber)
	for _, r := range table.Routes {
		fmt.Fprintf(b, "%v to %s number=%d\n", r.Range, r.Cluster, r.Version)
	}
}

// formatTransferCheck returns the result of CheckTransferRange for an empty target.
func formatTransferCheck(v *View, number Token) string {
	if rejection := v.CheckTransferRange(&TransferRange{DrainNumber: number}); rejection != nil {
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
	for number, token := range cow.All(&s.index.tokensByRevocation) {
		if len(revocations) == most {
			break
		}
		path, _ := s.grantPath(token)
		l, _ := cow.Get(&st.locks, path)
		g, _ := l.holders.get(token)
		revocations = append(revocations, Revocation{number, token, g.revocationReason.ageIfVictim(g.ownerAge)})
	}
	return revocations
}
