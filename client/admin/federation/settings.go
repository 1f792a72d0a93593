package federation

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/admin"
)

// compareAndCopy is the advice shown when settings differ between clusters. It does not say which
// cluster to copy from, because only the operator can tell which one is correct.
const compareAndCopy = "compare `lockstep acl`, `passwords` and `policy` with --cluster, " +
	"then copy from the correct cluster with `lockstep routes sync --from CLUSTER`"

// settings holds the permissions, quotas, revocations, passwords and rules. Each cluster stores them
// separately, and they must match.
type settings struct {
	access *admin.Access
	rules  []client.Rules
}

func readAccess(ctx context.Context, c *client.Cluster) (*admin.Access, error) {
	access, err := admin.New(c).Access(ctx)
	if err != nil {
		return nil, err
	}
	if !access.Operator { // non-operators only see part of the ACL
		return nil, &client.Error{
			Err: client.ErrNotPermitted, Reason: client.ReasonForbidden, Detail: access.Principal + " is not an operator of this cluster",
		}
	}
	for i := range access.Passwords {
		access.Passwords[i].Note = "" // notes are informational and are not synced
	}
	return access, nil
}

func readSettings(ctx context.Context, c *client.Cluster) (s settings, err error) {
	s.access, err = readAccess(ctx, c)
	if err != nil {
		return settings{}, err
	}
	s.rules, err = c.ListRules(ctx, "").Collect()
	s.rules = slices.DeleteFunc(s.rules, func(r client.Rules) bool { return r.Path == "" })
	return s, err
}

// sameRules compares rules, ignoring the seed. Any seed gives an equally random order, and a seed
// cannot be reset to 0.
func sameRules(a, b client.Rules) bool {
	a.Seed = b.Seed
	return a == b
}

// differences returns the names of the settings that differ.
func (s settings) differences(other settings) (parts []string) {
	note := func(part string, same bool) {
		if !same {
			parts = append(parts, part)
		}
	}
	note("permissions", slices.Equal(s.access.Rules, other.access.Rules))
	note("quotas", slices.Equal(s.access.Quotas, other.access.Quotas))
	note("revocations", reflect.DeepEqual(s.access.Revoked, other.access.Revoked))
	note("passwords", slices.EqualFunc(s.access.Passwords, other.access.Passwords, samePassword))
	note("rules", slices.EqualFunc(s.rules, other.rules, sameRules))
	return parts
}

// Difference describes a settings mismatch between two clusters.
type Difference struct {
	Cluster      string `json:"cluster"`
	OtherCluster string `json:"other_cluster"`
	// Settings lists the settings that differ: "permissions", "quotas", "revocations", "passwords" or "rules".
	Settings []string `json:"settings"`
}

// Differences compares the settings of each reachable, active cluster with the first one. The error
// identifies any clusters whose settings could not be read.
func (s *Status) Differences(ctx context.Context) (all []Difference, failed error) {
	var first string
	var wanted settings
	for _, m := range s.Clusters {
		if m.Err != nil || !m.Table.Active {
			continue
		}
		have, err := readSettings(ctx, m.Client)
		if err != nil {
			failed = errors.Join(failed, &ClusterError{m.Name, err})
			continue
		}
		if first == "" {
			first, wanted = m.Name, have
		}
		if parts := have.differences(wanted); len(parts) > 0 {
			all = append(all, Difference{Cluster: m.Name, OtherCluster: first, Settings: parts})
		}
	}
	return all, failed
}

// copyToAll copies the settings from opts.From to every other reachable cluster.
func (o *Operator) copyToAll(ctx context.Context, s *Status, opts SyncOptions) error {
	sources, err := o.read(ctx, opts.From)
	if err != nil {
		return err
	}
	if table := sources[0].table; len(table.Routes) == 0 || !table.Active && len(s.Routes) > 0 {
		return reject("cluster %s is new, wiped or restored, so its permissions may be out of date: copy from another cluster instead", opts.From)
	}
	var failed error
	for _, m := range s.Clusters {
		if m.Err == nil && m.Name != opts.From {
			c := o.clusters[m.Name]
			err := c.copySettings(ctx, sources[0], opts)
			if err == nil {
				err = c.checkPasswordsKnown(ctx, sources)
			}
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// refreshSettings copies settings from an active cluster to an inactive one. This is needed because a
// backup may grant access that has since been removed, and a wiped cluster has no ACL. If no cluster
// is active, restored clusters keep their settings and wiped clusters copy from a restored one.
func (o *Operator) refreshSettings(ctx context.Context, c *cluster, all []*cluster, opts SyncOptions) error {
	if err := mergeRevocations(ctx, all, opts.Copied); err != nil {
		return err
	}
	source := c
	for _, other := range all {
		switch {
		case other.isActive() && (!source.isActive() || other.name == o.home.Name()):
			source = other
		case other.recency() > source.recency():
			source = other
		}
	}
	// Trust passwords from the source and from its peers: all active clusters if the source is active,
	// and otherwise all restored clusters.
	trusted := slices.DeleteFunc(slices.Clone(all), func(other *cluster) bool {
		return other != source && (other.isActive() != source.isActive() || len(other.table.Routes) == 0)
	})
	if err := c.checkPasswordsKnown(ctx, trusted); err != nil {
		return err
	}
	for _, other := range all { // if another cluster's revocation is legitimate, c must not serve without it
		if err := other.checkRevocationsKnown(ctx, source); err != nil {
			return err
		}
	}
	if !source.isActive() { // the backups may differ in age
		for _, other := range trusted {
			if err := source.copyPasswords(ctx, other); err != nil {
				return source.wrap(err)
			}
		}
	}
	if source == c {
		return nil
	}
	return c.copySettings(ctx, source, opts)
}

// recency ranks a cluster by how up to date its data is likely to be.
func (c *cluster) recency() int {
	switch {
	case len(c.table.Routes) > 0:
		return 2
	case c.client.Epoch() > 1: // restored from a backup that predates the federation
		return 1
	}
	return 0 // wiped
}

func (c *cluster) copySettings(ctx context.Context, source *cluster, opts SyncOptions) error {
	if err := mergeRevocations(ctx, []*cluster{source, c}, opts.Copied); err != nil {
		return err
	}
	// Read the target first, so that a concurrent change to both clusters makes SetACL fail instead of
	// being overwritten.
	have, err := readSettings(ctx, c.client)
	if err != nil {
		return c.wrap(err)
	}
	wanted, err := readSettings(ctx, source.client)
	if err := cmp.Or(source.wrap(err), source.checkUnchanged()); err != nil {
		return err
	}
	have.access.Passwords = slices.DeleteFunc(have.access.Passwords, func(p admin.Password) bool {
		_, shared := findPassword(wanted.access.Passwords, p.ID)
		return !shared // see checkPasswordsKnown
	})
	parts := have.differences(wanted)
	if len(parts) == 0 {
		return nil
	}
	if len(wanted.access.Rules) == 0 && len(have.access.Rules) > 0 {
		return reject("cluster %s has no ACL rules, so copying them would disable access control in %s: "+
			"first load the same ACL into both with `lockstep acl load`", source.name, c.name)
	}
	if !reflect.DeepEqual(have.access.ACL, wanted.access.ACL) {
		list := wanted.access.ACL
		list.Revoked = have.access.Missing(list.Revoked)
		err = c.admin.SetACL(ctx, list, have.access.Version, true /* allowLockout */)
	}
	if err == nil {
		err = c.copyPasswords(ctx, source)
	}
	if err == nil {
		err = c.copyRules(ctx, have.rules, wanted.rules)
	}
	if err != nil {
		return c.wrap(err)
	}
	if opts.Copied != nil {
		opts.Copied(Difference{Cluster: c.name, OtherCluster: source.name, Settings: parts})
	}
	return mergeRevocations(ctx, []*cluster{source, c}, opts.Copied) // pick up limits that were tightened concurrently
}

// copyRules applies the wanted rules. They must be sorted by path, because lock rules depend on namespace rules.
func (c *cluster) copyRules(ctx context.Context, have, wanted []client.Rules) error {
	for _, r := range wanted {
		if slices.ContainsFunc(have, func(other client.Rules) bool { return sameRules(other, r) }) {
			continue
		}
		rules := []admin.Rule{admin.RulePolicy(r.Policy), admin.RuleStep(r.AgingStep)}
		if r.Seed != 0 {
			rules = append(rules, admin.RuleSeed(r.Seed))
		}
		if r.Path == lockpath.Namespace(r.Path) {
			rules = append(rules, admin.RuleHierarchy(r.Hierarchy), admin.RuleDeadlocks(r.DeadlockScheme))
		}
		if err := c.admin.SetRules(ctx, r.Path, rules...); err != nil {
			return err
		}
	}
	for _, r := range have {
		if slices.ContainsFunc(wanted, func(other client.Rules) bool { return other.Path == r.Path }) {
			continue
		}
		if err := c.admin.SetRules(ctx, r.Path, admin.RuleNone()); err != nil {
			return err
		}
	}
	return nil
}
