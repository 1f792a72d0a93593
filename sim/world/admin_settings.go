package world

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/engine"
	"lockstep/linearizability/history"
)

// The IDs of the passwords that changeAdminSettings revokes and restricts.
const revokedPasswordID, limitedPasswordID = "000000000001", "000000000002"

var allowAllRule = fault.AccessRule{Principal: "*", Path: "/", Permission: "admin"}

// createAdminSettings configures the first cluster before the others join. Of these settings, only the
// queueing policy of /a affects the workload.
func (w *World) createAdminSettings(ctx context.Context) error {
	return w.runAsOperator(ctx, func(c *client.Client) error {
		a := admin.New(c.Home())
		err := errors.Join(
			workload.SetACL(ctx, c, fault.AccessList{
				Rules:  []fault.AccessRule{allowAllRule, {Principal: "former", Path: "/removed", Permission: "read"}},
				Quotas: []fault.AccessQuota{{Principal: "robot", MaxLocks: 1}},
			}),
			a.SetRules(ctx, "/a", admin.RulePolicy(admin.PolicyPriority)),
			a.SetRules(ctx, "/flat", admin.RuleHierarchy(false), admin.RuleDeadlocks(admin.DeadlocksWaitDie)),
			a.SetRules(ctx, "/flat/lock", admin.RulePolicy(admin.PolicyDeadline)),
			a.SetRules(ctx, "/removed", admin.RuleHierarchy(false)))
		for _, id := range []string{revokedPasswordID, limitedPasswordID} {
			_, importErr := a.ImportPassword(ctx, "lockstep_"+id+"_0123456789abcdef0123456789abcdef", "robot", "" /* note */, admin.PasswordLimits{})
			err = errors.Join(err, importErr)
		}
		return err
	})
}

// changeAdminSettings changes every kind of setting in one cluster, after its first backup.
func (w *World) changeAdminSettings(ctx context.Context) error {
	return w.runAsOperator(ctx, func(c *client.Client) error {
		a := admin.New(c.Home())
		_, err := a.LimitPassword(ctx, limitedPasswordID,
			func(l *admin.PasswordLimits) { l.Networks = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")} })
		revoked := []admin.RevokedCertificate{
			{Principal: "former", IssuedBefore: time.Unix(1, 0)}, {Principal: "robot", Password: revokedPasswordID},
		}
		return errors.Join(err,
			a.RevokeCredentials(ctx, revoked, false /* allowLockout */),
			workload.SetACL(ctx, c, fault.AccessList{
				Rules: []fault.AccessRule{allowAllRule}, Quotas: []fault.AccessQuota{{Principal: "robot", MaxLocks: 2}},
			}),
			a.SetRules(ctx, "/a", admin.RulePolicy(admin.PolicyHybrid), admin.RuleAgingStep(2*time.Second)),
			a.SetRules(ctx, "/removed", admin.RuleRemoveAll()))
	})
}

// adminSettingNames lists the settings that activation copies. World.SetACL changes the first aclSettingCount.
var adminSettingNames = [...]string{"permissions", "quotas", "revocations", "passwords", "rules"}

const aclSettingCount = 2

// adminSettingsTracker tracks the settings of one cluster in a federation. Its arrays are parallel to
// adminSettingNames.
type adminSettingsTracker struct {
	current [len(adminSettingNames)]string
	// peerValues lists the values that active clusters have had since this one became inactive.
	peerValues [len(adminSettingNames)][]string
	// wasWithoutPeers is set if no cluster was active at some point in that period. The cluster may then
	// keep the settings from its backup.
	wasWithoutPeers bool
}

// trackAdminSettings records the settings after an entry, and checks them if the entry activated the
// cluster. The caller holds world.mu.
func (w *World) trackAdminSettings(e *engine.Engine, entry history.Entry, wasActive bool) {
	if !w.routeTable.Active || !slices.ContainsFunc(entry.Changes, func(c history.Change) bool {
		return c.Kind == history.ChangeRoutesSet || c.Kind == history.ChangeACLSet || c.Kind == history.ChangeRulesSet
	}) {
		return
	}
	t, rules := &w.adminSettings, ""
	for path, r := range e.View().AllRules() {
		rules += fmt.Sprintf("[%s %v]", path, r)
	}
	acl, _ := e.ACL()
	t.current = [...]string{fmt.Sprint(acl.Rules), fmt.Sprint(acl.Quotas), fmt.Sprint(acl.Revoked), fmt.Sprint(acl.Passwords), rules}
	for i, name := range adminSettingNames {
		isPending := i < aclSettingCount && w.isACLChangePending || name == "revocations" && len(w.pendingRevocations) > 0
		if !wasActive && !t.wasWithoutPeers && len(t.peerValues[i]) > 0 && !isPending {
			w.deps.Monitors.CheckActivation(w.clusterName, name, t.current[i], t.peerValues[i])
		}
	}
	*t = adminSettingsTracker{current: t.current}
	w.updatePeerSettings()
}

// updatePeerSettings adds the active clusters' settings to the inactive clusters' trackers. The caller
// holds world.mu.
func (w *World) updatePeerSettings() {
	active := slices.DeleteFunc(slices.Clone(w.clusters), func(c *World) bool { return !c.routeTable.Active })
	for _, c := range w.clusters {
		if c.routeTable.Active {
			continue
		}
		t := &c.adminSettings
		t.wasWithoutPeers = t.wasWithoutPeers || len(active) == 0
		for _, peer := range active {
			for i, value := range peer.adminSettings.current {
				t.peerValues[i] = slices.Compact(append(t.peerValues[i], value))
			}
		}
	}
}
