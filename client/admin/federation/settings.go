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

// settingsMismatchAdvice is the advice shown when settings differ between clusters. It does not say which
// cluster to copy from, because only the operator can tell which one is correct.
const settingsMismatchAdvice = "compare `lockstep acl`, `passwords` and `policy` with --cluster, " +
	"then copy from the correct cluster with `lockstep routes sync --from CLUSTER`"

// clusterSettings holds the permissions, quotas, revocations, passwords and rules. Each cluster stores them
// separately, and they must match.
type clusterSettings struct {
	access *admin.Access
	rules  []admin.Rules
}

func readACL(ctx context.Context, c *client.Cluster) (*admin.Access, error) {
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

func readSettings(ctx context.Context, c *client.Cluster) (s clusterSettings, err error) {
	s.access, err = readACL(ctx, c)
	if err != nil {
		return clusterSettings{}, err
	}
	s.rules, err = admin.New(c).ListRules(ctx, "").Collect()
	s.rules = slices.DeleteFunc(s.rules, func(r admin.Rules) bool { return r.Path == "" })
	return s, err
}

// sameRules compares rules, ignoring the seed. Any seed gives an equally random order, and a seed
// cannot be reset to 0.
func sameRules(a, b admin.Rules) bool {
	a.Seed = b.Seed
	return a == b
}

func (s clusterSettings) diff(other clusterSettings) (differing []string) {
	compare := func(setting string, same bool) {
		if !same {
			differing = append(differing, setting)
		}
	}
	compare("permissions", slices.Equal(s.access.Rules, other.access.Rules))
	compare("quotas", slices.Equal(s.access.Quotas, other.access.Quotas))
	compare("revocations", reflect.DeepEqual(s.access.Revoked, other.access.Revoked))
	compare("passwords", slices.EqualFunc(s.access.Passwords, other.access.Passwords, samePassword))
	compare("rules", slices.EqualFunc(s.rules, other.rules, sameRules))
	return differing
}

// SettingsDifference describes a settings mismatch between two clusters.
type SettingsDifference struct {
	Cluster      string `json:"cluster"`
	OtherCluster string `json:"other_cluster"`
	// Settings lists the settings that differ: "permissions", "quotas", "revocations", "passwords" or "rules".
	Settings []string `json:"settings"`
}

// SettingsDifferences compares the settings of each reachable, active cluster with the first one. The error
// identifies any clusters whose settings could not be read.
func (s *Status) SettingsDifferences(ctx context.Context) (all []SettingsDifference, joinedErr error) {
	var first string
	var wanted clusterSettings
	for _, m := range s.Clusters {
		if m.Err != nil || !m.Table.Active {
			continue
		}
		have, err := readSettings(ctx, m.Client)
		if err != nil {
			joinedErr = errors.Join(joinedErr, &ClusterError{m.Name, err})
			continue
		}
		if first == "" {
			first, wanted = m.Name, have
		}
		if differing := have.diff(wanted); len(differing) > 0 {
			all = append(all, SettingsDifference{Cluster: m.Name, OtherCluster: first, Settings: differing})
		}
	}
	return all, joinedErr
}

// copySettingsToAll copies the settings from opts.SourceCluster to every other reachable cluster.
func (o *Operator) copySettingsToAll(ctx context.Context, s *Status, opts SyncOptions) error {
	sources, err := o.fetchTables(ctx, opts.SourceCluster)
	if err != nil {
		return err
	}
	if table := sources[0].table; len(table.Routes) == 0 || !table.Active && len(s.Routes) > 0 {
		return newRouteConflictError(
			"cluster %s is new, wiped or restored, so its permissions may be out of date: copy from another cluster instead",
			opts.SourceCluster)
	}
	var joinedErr error
	for _, m := range s.Clusters {
		if m.Err == nil && m.Name != opts.SourceCluster {
			c := o.connsByName[m.Name]
			err := c.copySettings(ctx, sources[0], opts)
			if err == nil {
				err = c.checkNoUntrustedPasswords(ctx, sources)
			}
			joinedErr = errors.Join(joinedErr, err)
		}
	}
	return joinedErr
}

// refreshSettings copies settings from an active cluster to an inactive one. This is needed because a
// backup may grant access that has since been removed, and a wiped cluster has no ACL. If no cluster
// is active, restored clusters keep their settings and wiped clusters copy from a restored one.
func (o *Operator) refreshSettings(ctx context.Context, c *clusterConn, all []*clusterConn, opts SyncOptions) error {
	if err := mergeRevocations(ctx, all, opts.OnSettingsCopied); err != nil {
		return err
	}
	source := c
	for _, other := range all {
		switch {
		case other.isActive() && (!source.isActive() || other.name == o.homeCluster.Name()):
			source = other
		case other.dataRecencyRank() > source.dataRecencyRank():
			source = other
		}
	}
	// Trust passwords from the source and from its peers: all active clusters if the source is active,
	// and otherwise all restored clusters.
	trusted := slices.DeleteFunc(slices.Clone(all), func(other *clusterConn) bool {
		return other != source && (other.isActive() != source.isActive() || len(other.table.Routes) == 0)
	})
	if err := c.checkNoUntrustedPasswords(ctx, trusted); err != nil {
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
				return source.wrapError(err)
			}
		}
	}
	if source == c {
		return nil
	}
	return c.copySettings(ctx, source, opts)
}

// dataRecencyRank ranks a cluster by how up to date its data is likely to be.
func (c *clusterConn) dataRecencyRank() int {
	switch {
	case len(c.table.Routes) > 0:
		return 2
	case c.client.Epoch() > 1: // restored from a backup that predates the federation
		return 1
	}
	return 0 // wiped
}

func (c *clusterConn) copySettings(ctx context.Context, source *clusterConn, opts SyncOptions) error {
	if err := mergeRevocations(ctx, []*clusterConn{source, c}, opts.OnSettingsCopied); err != nil {
		return err
	}
	// Read the target first, so that a concurrent change to both clusters makes SetACL fail instead of
	// being overwritten.
	have, err := readSettings(ctx, c.client)
	if err != nil {
		return c.wrapError(err)
	}
	wanted, err := readSettings(ctx, source.client)
	if err := cmp.Or(source.wrapError(err), source.checkIDUnchanged()); err != nil {
		return err
	}
	have.access.Passwords = slices.DeleteFunc(have.access.Passwords, func(p admin.Password) bool {
		_, shared := findPassword(wanted.access.Passwords, p.ID)
		return !shared // see checkNoUntrustedPasswords
	})
	differing := have.diff(wanted)
	if len(differing) == 0 {
		return nil
	}
	if len(wanted.access.Rules) == 0 && len(have.access.Rules) > 0 {
		return newRouteConflictError("cluster %s has no ACL rules, so copying them would disable access control in %s: "+
			"first load the same ACL into both with `lockstep acl load`", source.name, c.name)
	}
	if !reflect.DeepEqual(have.access.ACL, wanted.access.ACL) {
		list := wanted.access.ACL
		list.Revoked = have.access.MissingRevocations(list.Revoked)
		err = c.admin.SetACL(ctx, list, have.access.Version, true /* allowLockout */)
	}
	if err == nil {
		err = c.copyPasswords(ctx, source)
	}
	if err == nil {
		err = c.copyRules(ctx, have.rules, wanted.rules)
	}
	if err != nil {
		return c.wrapError(err)
	}
	if opts.OnSettingsCopied != nil {
		opts.OnSettingsCopied(SettingsDifference{Cluster: c.name, OtherCluster: source.name, Settings: differing})
	}
	return mergeRevocations(ctx, []*clusterConn{source, c}, opts.OnSettingsCopied) // pick up limits that were tightened concurrently
}

// copyRules applies the wanted rules. They must be sorted by path, because lock rules depend on namespace rules.
func (c *clusterConn) copyRules(ctx context.Context, have, wanted []admin.Rules) error {
	for _, r := range wanted {
		if slices.ContainsFunc(have, func(other admin.Rules) bool { return sameRules(other, r) }) {
			continue
		}
		rules := []admin.Rule{admin.RulePolicy(r.Policy), admin.RuleAgingStep(r.AgingStep)}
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
		if slices.ContainsFunc(wanted, func(other admin.Rules) bool { return other.Path == r.Path }) {
			continue
		}
		if err := c.admin.SetRules(ctx, r.Path, admin.RuleRemoveAll()); err != nil {
			return err
		}
	}
	return nil
}
