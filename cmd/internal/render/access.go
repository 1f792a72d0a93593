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

// ACLOutput is the output of `lockstep acl`.
type ACLOutput struct {
	admin.ACL
	Version    uint64          `json:"version"`
	Principal  string          `json:"principal"`
	IsOperator bool            `json:"operator"`
	ReadInfo   client.ReadInfo `json:"-"`
}

// NewACLOutput converts an access control list for printing.
func NewACLOutput(a *admin.Access) ACLOutput {
	acl := admin.ACL{Rules: emptyIfNil(a.Rules), Quotas: emptyIfNil(a.Quotas), Revoked: emptyIfNil(a.Revoked)}
	return ACLOutput{ACL: acl, Version: a.Version, Principal: a.Principal, IsOperator: a.Operator, ReadInfo: a.ReadInfo}
}

// WriteACL prints the ACL rules, quotas and revocations.
func WriteACL(w io.Writer, f Format, a ACLOutput) error {
	if f != FormatTable {
		return EncodeDocument(w, f, a)
	}
	if len(a.Rules)+len(a.Quotas)+len(a.Revoked) == 0 && a.IsOperator {
		return newEmptyResultError("There are no rules, so every client may use every lock. To get started:\n  lockstep acl allow --help\n")
	}
	var p textBuffer
	switch {
	case len(a.Rules) == 0 && a.IsOperator:
		p.WriteString("There are no rules, so every client may use every lock.\n")
	case len(a.Rules) == 0:
		p.printf("%s has no permissions in this cluster. Ask an operator for access.\n", a.Principal)
	default:
		if !a.IsOperator {
			p.printf("Rules that apply to %s:\n\n", a.Principal)
		}
		t := newTable("PRINCIPAL", "PATH", "PERMISSIONS")
		for _, r := range a.Rules {
			t.addRow(r.Principal, r.Path, r.Permissions.String())
		}
		p.printTable(t)
		for _, redundant := range acledit.ToAuthzList(a.ACL).RedundantRules() {
			p.printf("\nThe rule %q is already covered by the rule %q.\n", redundant.Rule, redundant.CoveredBy)
		}
	}
	quotas := newTable("QUOTA FOR", "SESSIONS>", "LOCKS>", "WAITERS>", "WATCHES>", "REQUESTS/S>", "PRIORITY BELOW>", "LIMITERS>", "RUNS>")
	for _, q := range a.Quotas {
		quotas.addRow(q.Principal+q.Namespace, formatNonZero(q.Sessions), formatNonZero(q.Locks),
			formatNonZero(q.Waiters), formatNonZero(q.Watches),
			formatNonZero(q.Requests), formatNonZero(q.PriorityBelow), formatNonZero(q.Limiters), formatNonZero(q.Runs))
	}
	quotas.keepColumnIf("LIMITERS>", slices.ContainsFunc(a.Quotas, func(q admin.Quota) bool { return q.Limiters > 0 }))
	quotas.keepColumnIf("RUNS>", slices.ContainsFunc(a.Quotas, func(q admin.Quota) bool { return q.Runs > 0 }))
	p.printTableIfNotEmpty("\n", quotas)
	revoked := newTable("REVOKED", "SERIAL", "ISSUED BEFORE", "PASSWORD")
	for _, r := range a.Revoked {
		revoked.addRow(r.Principal, r.Serial, textIf(!r.IssuedBefore.IsZero(), r.IssuedBefore.Format(time.RFC3339)), r.Password)
	}
	p.printTableIfNotEmpty("\n", revoked)
	p.printStaleness(a.ReadInfo)
	return p.flushTo(w)
}

// ACLChange is the output of the commands that change the access control list.
type ACLChange struct {
	// Changed reports whether the ACL was modified. It is false for a dry run.
	Changed      bool               `json:"changed"`
	AddedRules   []admin.AccessRule `json:"added"`
	RemovedRules []admin.AccessRule `json:"removed"`
	// The following fields list the changes to quotas and revocations.
	AddedQuotas        []admin.Quota              `json:"added_quotas,omitempty"`
	RemovedQuotas      []admin.Quota              `json:"removed_quotas,omitempty"`
	RevokedCredentials []admin.RevokedCertificate `json:"revoked,omitempty"`
	// DisconnectedClients lists the connections closed by the revocations.
	DisconnectedClients []ClosedConnections `json:"disconnected,omitempty"`
	// PermissionLosses lists the principals that lose access to locks they are using.
	PermissionLosses []acledit.PermissionLoss `json:"losses"`
	// RejectionReason is the reason the cluster would reject the change. It is only set for a dry run.
	RejectionReason string `json:"rejection,omitempty"`
}

// WriteACLChange prints the result of an ACL change or dry run.
func WriteACLChange(w io.Writer, f Format, c ACLChange) error {
	c.PermissionLosses = emptyIfNil(c.PermissionLosses)
	if f != FormatTable {
		return EncodeDocument(w, f, c)
	}
	var p textBuffer
	for _, r := range c.RemovedRules {
		p.printf("- %s has %v on %s\n", prose.EscapeControl(r.Principal), r.Permissions, prose.EscapeControl(r.Path))
	}
	for _, r := range c.AddedRules {
		p.printf("+ %s has %v on %s\n", prose.EscapeControl(r.Principal), r.Permissions, prose.EscapeControl(r.Path))
	}
	for _, q := range c.RemovedQuotas {
		p.printf("- %s\n", formatQuota(q))
	}
	for _, q := range c.AddedQuotas {
		p.printf("+ %s\n", formatQuota(q))
	}
	for _, r := range c.RevokedCredentials {
		p.printf("+ revoked: %s\n", FormatRevokedCredentials(r))
	}
	p.WriteString(FormatPermissionLosses(c.PermissionLosses))
	if c.RejectionReason != "" {
		p.printf("The cluster would reject this: %s.\n", prose.EscapeControl(c.RejectionReason))
	}
	switch {
	case !c.Changed:
		p.WriteString("Nothing has been changed.\n")
	case p.Len() == 0:
		p.WriteString("Changed.\n")
	}
	return p.flushTo(w)
}

// formatQuota formats a quota using the column names from `lockstep acl`.
func formatQuota(q admin.Quota) string {
	var parts []string
	addLimit := func(name string, limit uint32) {
		if limit > 0 {
			parts = append(parts, name+" "+formatNumber(limit))
		}
	}
	addLimit("sessions", q.Sessions)
	addLimit("locks", q.Locks)
	addLimit("waiters", q.Waiters)
	addLimit("limiters", q.Limiters)
	addLimit("runs", q.Runs)
	addLimit("watches", q.Watches)
	addLimit("requests/s", q.Requests)
	addLimit("priority below", q.PriorityBelow)
	return fmt.Sprintf("quota for %s: %s", prose.EscapeControl(q.Principal+q.Namespace), strings.Join(parts, ", "))
}

// FormatRevokedCredentials describes the credentials covered by a revocation.
func FormatRevokedCredentials(r admin.RevokedCertificate) string {
	owner := textIf(r.Principal != "", " of "+prose.EscapeControl(r.Principal))
	switch {
	case r.Serial != "":
		return fmt.Sprintf("certificate%s with serial number %s", owner, prose.EscapeControl(r.Serial))
	case r.Password != "":
		return "password " + prose.EscapeControl(r.Password) + owner
	}
	return fmt.Sprintf("certificates and passwords%s issued before %s", owner, r.IssuedBefore.UTC().Format(time.RFC3339))
}

// ClosedConnections counts the connections that a revoked credential had to one node.
type ClosedConnections struct {
	Cluster         string `json:"cluster"`
	Node            string `json:"node"`
	Principal       string `json:"principal"`
	CertSerial      string `json:"serial,omitempty"`
	PasswordID      string `json:"password,omitempty"`
	ConnectionCount uint32 `json:"connections"`
}

// String describes the connections in one line.
func (c ClosedConnections) String() string {
	return fmt.Sprintf("%s to %s (cluster %s): %s", formatCount(int(c.ConnectionCount), "connection"),
		prose.EscapeControl(c.Node), prose.EscapeControl(c.Cluster),
		FormatRevokedCredentials(admin.RevokedCertificate{Principal: c.Principal, Serial: c.CertSerial, Password: c.PasswordID}))
}

// FormatPermissionLosses formats the impact of an ACL change, with one line per principal.
func FormatPermissionLosses(losses []acledit.PermissionLoss) string {
	var p textBuffer
	for _, l := range losses {
		var parts []string
		if l.LosesAllPermissions {
			parts = append(parts, "has no permissions left")
		}
		if len(l.HeldLocks) > 0 {
			locks := textIf(l.HasMoreHeldLocks, "more than ") + formatCount(len(l.HeldLocks), "lock")
			parts = append(parts, fmt.Sprintf("keeps %s until it releases them (%s)", locks, abbreviatePaths(l.HeldLocks)))
		}
		if len(l.AwaitedLocks) > 0 {
			parts = append(parts, fmt.Sprintf("loses %s (%s)", formatCount(len(l.AwaitedLocks), "waiting request"), abbreviatePaths(l.AwaitedLocks)))
		}
		p.printf("%s %s.\n", prose.EscapeControl(l.Principal), strings.Join(parts, ", "))
	}
	return p.String()
}

// abbreviatePaths joins the first few paths and elides the rest.
func abbreviatePaths(paths []string) string {
	const limit = 3
	return prose.EscapeControl(strings.Join(paths[:min(limit, len(paths))], ", ")) + textIf(len(paths) > limit, ", ...")
}

// PermissionTest is the output of `lockstep acl test`.
type PermissionTest struct {
	Principal  string            `json:"principal"`
	Permission admin.Permissions `json:"permission"`
	Path       string            `json:"path"`
	Allowed    bool              `json:"allowed"`
	// GrantingRule is the rule that grants the permission. It is empty if the ACL has no rules.
	GrantingRule admin.AccessRule `json:"rule,omitzero"`
}

// WritePermissionTest prints the result of a permission check and the matching rule.
func WritePermissionTest(w io.Writer, f Format, t PermissionTest) error {
	if f != FormatTable {
		return EncodeDocument(w, f, t)
	}
	what := fmt.Sprintf("%s has the %v permission on %s", prose.EscapeControl(t.Principal), t.Permission, prose.EscapeControl(t.Path))
	switch {
	case !t.Allowed:
		return Fprintf(w, "No: no rule grants %s the %v permission on %s. To grant it:\n  lockstep acl allow %s %s %[2]v\n",
			prose.EscapeControl(t.Principal), t.Permission, prose.EscapeControl(t.Path),
			prose.SafeShellArg(t.Principal, "PRINCIPAL"), prose.SafeShellArg(t.Path, "PATH"))
	case t.GrantingRule.Principal == "":
		return Fprintf(w, "Yes: %s, because there are no rules.\n", what)
	default:
		return Fprintf(w, "Yes: %s, because %s has %v on %s.\n", what, prose.EscapeControl(t.GrantingRule.Principal), t.GrantingRule.Permissions,
			prose.EscapeControl(t.GrantingRule.Path))
	}
}
