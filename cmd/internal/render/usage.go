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

// PrincipalUsageList is the output of `lockstep acl usage`.
type PrincipalUsageList struct {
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

// NewPrincipalUsageList pairs each principal's usage with its quota.
func NewPrincipalUsageList(a *admin.Access) PrincipalUsageList {
	u := PrincipalUsageList{Principals: []PrincipalUsage{}, ReadInfo: a.ReadInfo}
	quotas := acledit.ToAuthzList(a.ACL)
	for _, used := range a.Usage {
		u.Principals = append(u.Principals, PrincipalUsage{Usage: used, Quota: admin.Quota(quotas.PrincipalQuota(used.Principal))})
	}
	return u
}

// WritePrincipalUsage prints resource usage by principal.
func WritePrincipalUsage(w io.Writer, f Format, u PrincipalUsageList) error {
	if f != FormatTable {
		return EncodeDocument(w, f, u)
	}
	if len(u.Principals) == 0 {
		return newEmptyResultErrorWithAge(u.ReadInfo, "No principals have open sessions or orphans.\n")
	}
	return printTableWithStaleness(w, newUsageTable(u.Principals), u.ReadInfo)
}

func newUsageTable(principals []PrincipalUsage) *table {
	t := newTable("PRINCIPAL", "CLUSTER", "SESSIONS>", "LEASES>", "LOCKS>", "WAITING>", "LIMITERS>", "RUNS>",
		"LEFT BEHIND>", "VALUES>", "RULES>", "MEMORY>", "REQUESTS/S>", "MOSTLY FROM")
	for _, p := range principals {
		t.addRow(p.Principal, p.Cluster, formatUsageAndQuota(p.Sessions, p.Quota.Sessions), formatNumber(p.Leases),
			formatUsageAndQuota(p.Locks, p.Quota.Locks), formatUsageAndQuota(p.Waiters, p.Quota.Waiters),
			formatUsageAndQuota(p.Limiters, p.Quota.Limiters), formatUsageAndQuota(p.Runs, p.Quota.Runs),
			formatNumber(p.OrphanedLocks), formatNumber(p.Values), formatNumber(p.Rules), prose.FormatBytes(int64(p.MemoryBytes+p.ValueBytes)),
			formatRate(p.RequestsPerSecond), p.BusiestAddress)
	}
	t.keepColumnIf("CLUSTER", len(principals) > 0 && principals[0].Cluster != "")
	t.keepColumnIf("LEASES>", slices.ContainsFunc(principals, func(p PrincipalUsage) bool { return p.Leases > 0 }))
	t.keepColumnIf("LIMITERS>", slices.ContainsFunc(principals, func(p PrincipalUsage) bool { return p.Limiters > 0 }))
	t.keepColumnIf("RUNS>", slices.ContainsFunc(principals, func(p PrincipalUsage) bool { return p.Runs > 0 }))
	return t
}

func formatUsageAndQuota(n, quota uint32) string {
	return formatNumber(n) + textIf(quota != 0, " of "+formatNumber(quota))
}

// OrphanedResourceList is the output of `lockstep acl orphans`.
type OrphanedResourceList struct {
	Orphans  []OrphanedResource `json:"orphans"`
	ReadInfo client.ReadInfo    `json:"read_info"`
}

// OrphanedResource is a resource that outlives the session that created it.
type OrphanedResource struct {
	admin.OrphanedResource
	// WasFreed is set if the resource was removed. RemovalProblem holds the error if removal failed.
	WasFreed       bool   `json:"freed,omitempty"`
	RemovalProblem string `json:"problem,omitempty"`
}

// WriteOrphanedResources prints resources that outlive their sessions.
func WriteOrphanedResources(w io.Writer, f Format, l OrphanedResourceList) error {
	if f != FormatTable {
		l.Orphans = emptyIfNil(l.Orphans)
		return EncodeDocument(w, f, l)
	}
	if len(l.Orphans) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo, "No orphans found.\n")
	}
	t := newTable("PATH", "WHAT", "TOKEN>", "PRINCIPAL", "")
	for _, x := range l.Orphans {
		t.addRow(x.Path, x.Kind.String(), formatNonZero(x.Token), x.Principal, cmp.Or(textIf(x.WasFreed, "freed"), x.RemovalProblem))
	}
	return printTableWithStaleness(w, t, l.ReadInfo)
}
