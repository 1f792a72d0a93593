package federation_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
)

// applyAllSettings applies every kind of setting to a cluster and returns the new password's ID.
func (f *fixture) applyAllSettings(cluster, namespace string) string {
	ctx, a := f.t.Context(), admin.New(f.dialCluster(cluster))
	require.NoError(f.t, a.SetACL(ctx, admin.ACL{
		Rules: []admin.AccessRule{
			{Principal: "ann", Path: namespace, Permissions: admin.PermissionRead},
			{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin},
		},
		Quotas:  []admin.Quota{{Namespace: namespace, Locks: 7}},
		Revoked: []admin.RevokedCertificate{{Serial: cluster + "1"}},
	}, 0, false))
	require.NoError(f.t, a.SetRules(ctx, namespace, admin.RuleHierarchy(false)))
	require.NoError(f.t, a.SetRules(ctx, namespace+"/1", admin.RulePolicy(admin.PolicyRandom)))
	require.NoError(f.t, a.SetRules(ctx, "/", admin.RuleSeed(5)))
	_, p, err := a.IssuePassword(ctx, "ann", "", admin.PasswordLimits{})
	require.NoError(f.t, err)
	return p.ID
}

func (f *fixture) settingsDifferences() []federation.SettingsDifference {
	s, err := f.Operator.Status(f.t.Context())
	require.NoError(f.t, err)
	all, err := s.SettingsDifferences(f.t.Context())
	require.NoError(f.t, err)
	return all
}

func (f *fixture) passwords(cluster string) []admin.Password {
	access, err := admin.New(f.dialCluster(cluster)).Access(f.t.Context())
	require.NoError(f.t, err)
	return access.Passwords
}

func TestSyncCopiesSettings(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		id := b.applyAllSettings("a", "/orders")
		onlyInB := b.applyAllSettings("b", "/other")
		all := []string{"permissions", "quotas", "revocations", "passwords", "rules"}
		require.Equal(t, []federation.SettingsDifference{
			{Cluster: "b", OtherCluster: "a", Settings: all}, {Cluster: "c", OtherCluster: "a", Settings: all},
		}, b.settingsDifferences())
		require.ErrorContains(t, b.Operator.Sync(t.Context(), federation.SyncOptions{SourceCluster: "c"}), "would disable access control")

		require.ErrorContains(t, b.Operator.Sync(t.Context(), federation.SyncOptions{SourceCluster: "a"}), "missing in a ("+onlyInB)
		require.NoError(t, b.Operator.Sync(t.Context(), federation.SyncOptions{SourceCluster: "b"}))
		require.Empty(t, b.settingsDifferences())
		require.Len(t, b.passwords("c"), 2)
		b.Move(t, "/orders", "b")

		_, err := admin.New(b.dialCluster("b")).LimitPassword(t.Context(), id, func(l *admin.PasswordLimits) { l.Expires = time.Unix(1<<32, 0) })
		require.NoError(t, err)
		require.Len(t, b.settingsDifferences(), 1)
		require.NoError(t, b.Operator.Sync(t.Context(), federation.SyncOptions{SourceCluster: "b"}))
		require.Empty(t, b.settingsDifferences())
	})
}

func TestStaleClusterDoesNotUndoRevocationsOrLimits(t *testing.T) {
	for _, from := range []string{"a", ""} {
		withFixture(t, func(t *testing.T, b *fixture) {
			ctx, revoked := t.Context(), b.applyAllSettings("a", "/orders")
			_, limited, err := admin.New(b.dialCluster("a")).IssuePassword(ctx, "ann", "", admin.PasswordLimits{})
			require.NoError(t, err)
			require.NoError(t, b.Operator.Sync(ctx, federation.SyncOptions{SourceCluster: "a"}))

			_, err = admin.New(b.dialCluster("b")).RevokePassword(ctx, revoked)
			require.NoError(t, err)
			c := admin.New(b.dialCluster("c"))
			require.NoError(t, c.RevokeCredentials(ctx, []admin.RevokedCertificate{{Serial: "c1"}}, false /* allowLockout */))
			limited, err = c.LimitPassword(ctx, limited.ID, func(l *admin.PasswordLimits) { l.Expires = time.Unix(1<<32, 0) })
			require.NoError(t, err)

			require.NoError(t, b.Operator.Sync(ctx, federation.SyncOptions{SourceCluster: from}))
			require.Empty(t, b.settingsDifferences())
			access, err := c.Access(ctx)
			require.NoError(t, err)
			require.Equal(t, []admin.Password{limited}, access.Passwords)
			require.Equal(t, []admin.RevokedCertificate{{Serial: "a1"}, {Serial: "c1"}, {Principal: "ann", Password: revoked}}, access.Revoked)
		})
	}
}

func TestAddedClusterGetsSettings(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.applyAllSettings("a", "/orders")
		require.NoError(t, b.Operator.Sync(t.Context(), federation.SyncOptions{SourceCluster: "a"}))
		addresses := b.StartCluster(t, "d").Addresses()
		_, err := b.Operator.Add(t.Context(), addresses, federation.SyncOptions{})
		require.NoError(t, err)
		require.Empty(t, b.settingsDifferences())
	})
}

func TestPartialACLIsNotCopied(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.applyAllSettings("a", "/orders")
		ann, _ := b.Clusters["b"].ConnectAs(t, "ann")
		o := federation.New(ann)
		defer o.Close()
		require.ErrorContains(t, o.Sync(t.Context(), federation.SyncOptions{SourceCluster: "a"}), "ann is not an operator")
	})
}

func TestStaleSettingsAreNotRestored(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		require.NoError(t, b.Operator.Remove(t.Context(), "c", "", federation.MoveOptions{}))
		b.Clusters["b"].RestoreFromDisk(b.Clusters["b"].CloneLeaderDisk())
		b.applyAllSettings("a", "/orders")
		require.ErrorContains(t, b.NewOperator(t, "a").Sync(t.Context(), federation.SyncOptions{SourceCluster: "b"}), "may be out of date")
		b.Activate(t, "a", "b")
		b.Clusters["c"].RestoreFromDisk(nil)
		_, err := b.Operator.Add(t.Context(), b.Clusters["c"].Addresses(), federation.SyncOptions{})
		require.NoError(t, err)
		require.Empty(t, b.settingsDifferences())
	})
}

func TestRevocationsOfRemovedAndRestoredClustersSurvive(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx, want := t.Context(), []admin.RevokedCertificate{{Serial: "b1"}, {Serial: "c1"}}
		require.NoError(t, admin.New(b.dialCluster("c")).RevokeCredentials(ctx, want[1:], false /* allowLockout */))
		require.NoError(t, b.Operator.Remove(ctx, "c", "", federation.MoveOptions{}))
		require.NoError(t, admin.New(b.dialCluster("b")).RevokeCredentials(ctx, want[:1], false /* allowLockout */))
		b.Clusters["b"].RestoreFromDisk(b.Clusters["b"].CloneLeaderDisk())
		b.Activate(t, "a", "b")
		access, err := admin.New(b.dialCluster("a")).Access(ctx)
		require.NoError(t, err)
		require.Equal(t, want, access.Revoked)
	})
}

func TestRestoreDoesNotUndoPasswordExtension(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx := t.Context()
		_, p, err := admin.New(b.dialCluster("a")).IssuePassword(ctx, "ann", "", admin.PasswordLimits{Expires: time.Unix(1, 0)})
		require.NoError(t, err)
		require.NoError(t, b.Operator.Sync(ctx, federation.SyncOptions{SourceCluster: "a"}))
		backup := b.Clusters["b"].CloneLeaderDisk()
		for name := range b.Clusters {
			p, err = admin.New(b.dialCluster(name)).LimitPassword(ctx, p.ID, func(l *admin.PasswordLimits) { l.Expires = time.Unix(1<<32, 0) })
			require.NoError(t, err)
		}
		b.Clusters["b"].RestoreFromDisk(backup)
		require.ErrorContains(t, b.syncFederation("a"), "inactive")
		b.Activate(t, "a", "b")
		for name := range b.Clusters {
			require.Equal(t, []admin.Password{p}, b.passwords(name), name)
		}
	})
}

func TestActivationRejectsUnknownPasswords(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].RestoreFromDisk(nil)
		_, p, err := admin.New(b.dialCluster("b")).IssuePassword(t.Context(), "operator", "", admin.PasswordLimits{})
		require.NoError(t, err)
		require.ErrorContains(t, b.activate("a", "b"), p.ID)
		tombstone := []admin.RevokedCertificate{{Password: p.ID}}
		require.NoError(t, admin.New(b.dialCluster("a")).RevokeCredentials(t.Context(), tombstone, false /* allowLockout */))
		b.Activate(t, "a", "b")
		require.Empty(t, b.passwords("b"))
	})
}

func TestOlderBackupDoesNotRevokeNewerPasswords(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		older, names := b.Clusters["a"].CloneLeaderDisk(), []string{"a", "b", "c"}
		_, p, err := admin.New(b.dialCluster("a")).IssuePassword(t.Context(), "ann", "", admin.PasswordLimits{})
		require.NoError(t, err)
		require.NoError(t, b.Operator.Sync(t.Context(), federation.SyncOptions{SourceCluster: "a"}))
		b.Clusters["a"].RestoreFromDisk(older)
		b.Clusters["b"].RestoreFromDisk(b.Clusters["b"].CloneLeaderDisk())
		b.Clusters["c"].RestoreFromDisk(nil)
		opts := federation.ActivateOptions{OldClusterStopped: true, Clusters: names}
		for _, name := range names {
			require.NoError(t, b.NewOperator(t, "a").Activate(t.Context(), name, opts))
			require.Equal(t, []admin.Password{p}, b.passwords(name), name)
		}
	})
}

func TestRemovedClusterServesNoWatch(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		require.NoError(t, b.Operator.Remove(t.Context(), "b", "", federation.MoveOptions{}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		next, stop := iter.Pull2(b.dialCluster("b").Watch(ctx, "/"))
		defer stop()
		_, err, _ := next()
		require.ErrorContains(t, err, "cluster a owns the path")
	})
}

func (f *fixture) revokeAppCredentials(cluster string) {
	revocation := []admin.RevokedCertificate{{Principal: "app", IssuedBefore: time.Unix(1000, 0)}}
	require.NoError(f.t, admin.New(f.dialCluster(cluster)).RevokeCredentials(f.t.Context(), revocation, false /* allowLockout */))
}

func (f *fixture) revocations(cluster string) []admin.RevokedCertificate {
	access, err := admin.New(f.dialCluster(cluster)).Access(f.t.Context())
	require.NoError(f.t, err)
	return access.Revoked
}

func TestRevocationsOfAWipedClusterAreRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].RestoreFromDisk(nil)
		b.revokeAppCredentials("b")
		for _, from := range []string{"", "a"} {
			require.ErrorContains(t, b.NewOperator(t, "a").Sync(t.Context(), federation.SyncOptions{SourceCluster: from}), "inactive")
		}
		require.ErrorContains(t, b.activate("a", "b"), "has revocations that are missing in a")
		require.Empty(t, b.revocations("a"))
		require.Empty(t, b.revocations("c"))

		b.revokeAppCredentials("c")
		b.Activate(t, "a", "b")
	})
}

func TestRevocationsOfANewClusterAreRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx, addresses := t.Context(), b.StartCluster(t, "d").Addresses()
		b.revokeAppCredentials("d")
		_, err := b.Operator.Add(ctx, addresses, federation.SyncOptions{})
		require.ErrorContains(t, err, "has revocations that are missing in a")

		// The attacker makes the cluster look like an active member.
		d := admin.New(b.dialCluster("d"))
		own, _, err := d.Routes(ctx)
		require.NoError(t, err)
		forged, _, err := admin.New(b.dialCluster("a")).Routes(ctx)
		require.NoError(t, err)
		forged.Cluster, forged.Active = "d", false
		forged.Clusters = forged.Clusters.Merge(routes.Cluster{
			Name: "d", Epoch: own.LocalCluster().Epoch, AddressRevision: 1, Addresses: addresses,
		})
		require.NoError(t, d.SetClusters(ctx, admin.ClusterUpdate{Federation: forged.Federation, Clusters: forged.Clusters}))
		require.NoError(t, d.ActivateCluster(ctx, forged, admin.ActivationAssertions{}))
		_, err = b.Operator.Add(ctx, addresses, federation.SyncOptions{})
		require.ErrorContains(t, err, "no other cluster lists it")
		require.Empty(t, b.revocations("a"))
	})
}

func TestSelfActivatedMemberIsRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].RestoreFromDisk(nil)
		b.revokeAppCredentials("b")
		ctx, wiped := t.Context(), admin.New(b.dialCluster("b"))
		own, _, err := wiped.Routes(ctx)
		require.NoError(t, err)
		forged, _, err := admin.New(b.dialCluster("a")).Routes(ctx)
		require.NoError(t, err)
		forged.Cluster, forged.Active, forged.Clusters = "b", false, forged.Clusters.Merge(own.LocalCluster())
		require.NoError(t, wiped.SetClusters(ctx, admin.ClusterUpdate{Federation: forged.Federation, Clusters: forged.Clusters}))
		require.NoError(t, wiped.ActivateCluster(ctx, forged, admin.ActivationAssertions{OldClusterStopped: true}))

		require.ErrorContains(t, b.syncFederation("a"), "b was activated without the other clusters")
		require.ErrorContains(t, b.activate("a", "b"), "b was activated without the other clusters")
		require.Empty(t, b.revocations("a"))
	})
}

func TestNewClusterWithRaisedTokenCounterIsRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx, addresses := t.Context(), b.StartCluster(t, "d").Addresses()
		d := admin.New(b.dialCluster("d"))
		own, _, err := d.Routes(ctx)
		require.NoError(t, err)
		require.NoError(t, d.SetClusters(ctx, admin.ClusterUpdate{Federation: own.Federation, Clusters: own.Clusters, AboveToken: 1 << 52}))
		_, err = b.Operator.Add(ctx, addresses, federation.SyncOptions{})
		require.ErrorContains(t, err, "token counter was raised")
	})
}
