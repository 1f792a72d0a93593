package render

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/internal/prose"
)

// Access is the output of `lockstep acl`.
type Access struct {
	admin.ACL
	Version   uint64          `json:"version"`
	Principal string          `json:"principal"`
	Operator  bool            `json:"operator"`
	Read      client.ReadInfo `json:"-"`
}

// NewAccess converts an access control list for printing.
func NewAccess(a *admin.Access) Access {
	acl := admin.ACL{Rules: nonNil(a.Rules), Quotas: nonNil(a.Quotas), Revoked: nonNil(a.Revoked)}
	return Access{ACL: acl, Version: a.Version, Principal: a.Principal, Operator: a.Operator, Read: a.ReadInfo}
}

// WriteAccess prints the ACL rules, quotas and revocations.
func WriteAccess(w io.Writer, f Format, a Access) error {
	if f != Table {
		return Document(w, f, a)
	}
	if len(a.Rules)+len(a.Quotas)+len(a.Revoked) == 0 && a.Operator {
		return emptyResult("There are no rules, so every client may use every lock. To get started:\n  lockstep acl allow --help\n")
	}
	var p page
	switch {
	case len(a.Rules) == 0 && a.Operator:
		p.WriteString("There are no rules, so every client may use every lock.\n")
	case len(a.Rules) == 0:
		p.printf("%s has no permissions in this cluster. Ask an operator for access.\n", a.Principal)
	default:
		if !a.Operator {
			p.printf("Rules that apply to %s:\n\n", a.Principal)
		}
		t := newTable("PRINCIPAL", "PATH", "PERMISSIONS")
		for _, r := range a.Rules {
			t.add(r.Principal, r.Path, r.Permissions.String())
		}
		p.table(t)
		for _, idle := range acledit.List(a.ACL).RedundantRules() {
			p.printf("\nThe rule %q is already covered by the rule %q.\n", idle.Rule, idle.CoveredBy)
		}
	}
	quotas := newTable("QUOTA FOR", "SESSIONS>", "LOCKS>", "WAITERS>", "WATCHES>", "REQUESTS/S>", "PRIORITY BELOW>", "LIMITERS>", "RUNS>")
	for _, q := range a.Quotas {
		quotas.add(q.Principal+q.Namespace, unlessZero(q.Sessions), unlessZero(q.Locks), unlessZero(q.Waiters), unlessZero(q.Watches),
			unlessZero(q.Requests), unlessZero(q.PriorityBelow), unlessZero(q.Limiters), unlessZero(q.Runs))
	}
	quotas.column("LIMITERS>", slices.ContainsFunc(a.Quotas, func(q admin.Quota) bool { return q.Limiters > 0 }))
	quotas.column("RUNS>", slices.ContainsFunc(a.Quotas, func(q admin.Quota) bool { return q.Runs > 0 }))
	p.section("\n", quotas)
	revoked := newTable("REVOKED", "SERIAL", "ISSUED BEFORE", "PASSWORD")
	for _, r := range a.Revoked {
		revoked.add(r.Principal, r.Serial, onlyIf(!r.IssuedBefore.IsZero(), r.IssuedBefore.Format(time.RFC3339)), r.Password)
	}
	p.section("\n", revoked)
	p.age(a.Read)
	return p.print(w)
}

// AccessChange is the output of the commands that change the access control list.
type AccessChange struct {
	// Changed reports whether the ACL was modified. It is false for a dry run.
	Changed bool               `json:"changed"`
	Added   []admin.AccessRule `json:"added"`
	Removed []admin.AccessRule `json:"removed"`
	// The following fields list the changes to quotas and revocations.
	AddedQuotas   []admin.Quota              `json:"added_quotas,omitempty"`
	RemovedQuotas []admin.Quota              `json:"removed_quotas,omitempty"`
	Revoked       []admin.RevokedCertificate `json:"revoked,omitempty"`
	// Disconnected lists the connections closed by the revocations.
	Disconnected []Disconnected `json:"disconnected,omitempty"`
	// Losses lists the principals that lose access to locks they are using.
	Losses []acledit.Loss `json:"losses"`
	// Rejection is the reason the cluster would reject the change. It is only set for a dry run.
	Rejection string `json:"rejection,omitempty"`
}

// WriteAccessChange prints the result of an ACL change or dry run.
func WriteAccessChange(w io.Writer, f Format, c AccessChange) error {
	c.Losses = nonNil(c.Losses)
	if f != Table {
		return Document(w, f, c)
	}
	var p page
	for _, r := range c.Removed {
		p.printf("- %s has %v on %s\n", prose.EscapeControl(r.Principal), r.Permissions, prose.EscapeControl(r.Path))
	}
	for _, r := range c.Added {
		p.printf("+ %s has %v on %s\n", prose.EscapeControl(r.Principal), r.Permissions, prose.EscapeControl(r.Path))
	}
	for _, q := range c.RemovedQuotas {
		p.printf("- %s\n", quota(q))
	}
	for _, q := range c.AddedQuotas {
		p.printf("+ %s\n", quota(q))
	}
	for _, r := range c.Revoked {
		p.printf("+ revoked: %s\n", Credentials(r))
	}
	p.WriteString(Losses(c.Losses))
	if c.Rejection != "" {
		p.printf("The cluster would reject this: %s.\n", prose.EscapeControl(c.Rejection))
	}
	switch {
	case !c.Changed:
		p.WriteString("Nothing has been changed.\n")
	case p.Len() == 0:
		p.WriteString("Changed.\n")
	}
	return p.print(w)
}

// quota formats a quota using the column names from `lockstep acl`.
func quota(q admin.Quota) string {
	var parts []string
	bound := func(name string, limit uint32) {
		if limit > 0 {
			parts = append(parts, name+" "+number(limit))
		}
	}
	bound("sessions", q.Sessions)
	bound("locks", q.Locks)
	bound("waiters", q.Waiters)
	bound("limiters", q.Limiters)
	bound("runs", q.Runs)
	bound("watches", q.Watches)
	bound("requests/s", q.Requests)
	bound("priority below", q.PriorityBelow)
	return fmt.Sprintf("quota for %s: %s", prose.EscapeControl(q.Principal+q.Namespace), strings.Join(parts, ", "))
}

// Credentials describes the credentials covered by a revocation.
func Credentials(r admin.RevokedCertificate) string {
	of := onlyIf(r.Principal != "", " of "+prose.EscapeControl(r.Principal))
	switch {
	case r.Serial != "":
		return fmt.Sprintf("certificate%s with serial number %s", of, prose.EscapeControl(r.Serial))
	case r.Password != "":
		return "password " + prose.EscapeControl(r.Password) + of
	}
	return fmt.Sprintf("certificates and passwords%s issued before %s", of, r.IssuedBefore.UTC().Format(time.RFC3339))
}

// Disconnected counts the connections that a revoked credential had to one node.
type Disconnected struct {
	Cluster     string `json:"cluster"`
	Node        string `json:"node"`
	Principal   string `json:"principal"`
	Serial      string `json:"serial,omitempty"`
	Password    string `json:"password,omitempty"`
	Connections uint32 `json:"connections"`
}

// String describes the connections in one line.
func (d Disconnected) String() string {
	return fmt.Sprintf("%s to %s (cluster %s): %s", counted(int(d.Connections), "connection"), prose.EscapeControl(d.Node), prose.EscapeControl(d.Cluster),
		Credentials(admin.RevokedCertificate{Principal: d.Principal, Serial: d.Serial, Password: d.Password}))
}

// Losses formats the impact of an ACL change, with one line per principal.
func Losses(losses []acledit.Loss) string {
	var p page
	for _, l := range losses {
		var parts []string
		if l.LosesAllPermissions {
			parts = append(parts, "has no permissions left")
		}
		if len(l.HeldLocks) > 0 {
			locks := onlyIf(l.HasMoreHeldLocks, "more than ") + counted(len(l.HeldLocks), "lock")
			parts = append(parts, fmt.Sprintf("keeps %s until it releases them (%s)", locks, abbreviate(l.HeldLocks)))
		}
		if len(l.AwaitedLocks) > 0 {
			parts = append(parts, fmt.Sprintf("loses %s (%s)", counted(len(l.AwaitedLocks), "waiting request"), abbreviate(l.AwaitedLocks)))
		}
		p.printf("%s %s.\n", prose.EscapeControl(l.Principal), strings.Join(parts, ", "))
	}
	return p.String()
}

// abbreviate joins the first few paths and elides the rest.
func abbreviate(paths []string) string {
	const limit = 3
	return prose.EscapeControl(strings.Join(paths[:min(limit, len(paths))], ", ")) + onlyIf(len(paths) > limit, ", ...")
}

// AccessTest is the output of `lockstep acl test`.
type AccessTest struct {
	Principal  string            `json:"principal"`
	Permission admin.Permissions `json:"permission"`
	Path       string            `json:"path"`
	Allowed    bool              `json:"allowed"`
	// Rule is the rule that grants the permission. It is empty if the ACL has no rules.
	Rule admin.AccessRule `json:"rule,omitzero"`
}

// WriteAccessTest prints the result of a permission check and the matching rule.
func WriteAccessTest(w io.Writer, f Format, t AccessTest) error {
	if f != Table {
		return Document(w, f, t)
	}
	what := fmt.Sprintf("%s has the %v permission on %s", prose.EscapeControl(t.Principal), t.Permission, prose.EscapeControl(t.Path))
	switch {
	case !t.Allowed:
		return Fprintf(w, "No: no rule grants %s the %v permission on %s. To grant it:\n  lockstep acl allow %s %s %[2]v\n",
			prose.EscapeControl(t.Principal), t.Permission, prose.EscapeControl(t.Path), prose.SafeShellArg(t.Principal, "PRINCIPAL"), prose.SafeShellArg(t.Path, "PATH"))
	case t.Rule.Principal == "":
		return Fprintf(w, "Yes: %s, because there are no rules.\n", what)
	default:
		return Fprintf(w, "Yes: %s, because %s has %v on %s.\n", what, prose.EscapeControl(t.Rule.Principal), t.Rule.Permissions,
			prose.EscapeControl(t.Rule.Path))
	}
}
