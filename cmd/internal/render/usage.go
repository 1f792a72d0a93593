package render

import (
	"cmp"
	"io"
	"slices"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/internal/prose"
)

// Usage is the output of `lockstep acl usage`.
type Usage struct {
	Principals []PrincipalUsage `json:"principals"`
	ReadInfo   client.ReadInfo  `json:"read_info"`
}

// PrincipalUsage holds a principal's resource usage and quota.
type PrincipalUsage struct {
	admin.Usage
	Quota admin.Quota `json:"quota,omitzero"`
	// Cluster is set when listing multiple clusters.
	Cluster string `json:"cluster,omitempty"`
}

// NewUsage pairs each principal's usage with its quota.
func NewUsage(a *admin.Access) Usage {
	u := Usage{Principals: []PrincipalUsage{}, ReadInfo: a.ReadInfo}
	quotas := acledit.List(a.ACL)
	for _, used := range a.Usage {
		u.Principals = append(u.Principals, PrincipalUsage{Usage: used, Quota: admin.Quota(quotas.PrincipalQuota(used.Principal))})
	}
	return u
}

// WriteUsage prints resource usage by principal.
func WriteUsage(w io.Writer, f Format, u Usage) error {
	if f != Table {
		return Document(w, f, u)
	}
	if len(u.Principals) == 0 {
		return emptyRead(u.ReadInfo, "No principals have open sessions or leftovers.\n")
	}
	return withAge(w, usageTable(u.Principals), u.ReadInfo)
}

func usageTable(principals []PrincipalUsage) *table {
	t := newTable("PRINCIPAL", "CLUSTER", "SESSIONS>", "LEASES>", "LOCKS>", "WAITING>", "LIMITERS>", "RUNS>",
		"LEFT BEHIND>", "VALUES>", "RULES>", "MEMORY>", "REQUESTS/S>", "MOSTLY FROM")
	for _, p := range principals {
		t.add(p.Principal, p.Cluster, ofQuota(p.Sessions, p.Quota.Sessions), number(p.Leases),
			ofQuota(p.Locks, p.Quota.Locks), ofQuota(p.Waiters, p.Quota.Waiters),
			ofQuota(p.Limiters, p.Quota.Limiters), ofQuota(p.Runs, p.Quota.Runs),
			number(p.OrphanedLocks), number(p.Values), number(p.Rules), prose.FormatBytes(int64(p.MemoryBytes+p.ValueBytes)),
			perSecond(p.RequestsPerSecond), p.BusiestAddress)
	}
	t.column("CLUSTER", len(principals) > 0 && principals[0].Cluster != "")
	t.column("LEASES>", slices.ContainsFunc(principals, func(p PrincipalUsage) bool { return p.Leases > 0 }))
	t.column("LIMITERS>", slices.ContainsFunc(principals, func(p PrincipalUsage) bool { return p.Limiters > 0 }))
	t.column("RUNS>", slices.ContainsFunc(principals, func(p PrincipalUsage) bool { return p.Runs > 0 }))
	return t
}

func ofQuota(n, quota uint32) string { return number(n) + onlyIf(quota != 0, " of "+number(quota)) }

// Orphans is the output of `lockstep acl leftovers`.
type Orphans struct {
	Orphans  []Orphan        `json:"orphans"`
	ReadInfo client.ReadInfo `json:"read_info"`
}

// Orphan is a resource that outlives the session that created it.
type Orphan struct {
	admin.OrphanedResource
	// Freed is set if the leftover was removed. Problem holds the error if removal failed.
	Freed   bool   `json:"freed,omitempty"`
	Problem string `json:"problem,omitempty"`
}

// WriteOrphans prints resources that outlive their sessions.
func WriteOrphans(w io.Writer, f Format, l Orphans) error {
	if f != Table {
		l.Orphans = nonNil(l.Orphans)
		return Document(w, f, l)
	}
	if len(l.Orphans) == 0 {
		return emptyRead(l.ReadInfo, "No leftovers found.\n")
	}
	t := newTable("PATH", "WHAT", "TOKEN>", "PRINCIPAL", "")
	for _, x := range l.Orphans {
		t.add(x.Path, x.Kind.String(), unlessZero(x.Token), x.Principal, cmp.Or(onlyIf(x.Freed, "freed"), x.Problem))
	}
	return withAge(w, t, l.ReadInfo)
}
