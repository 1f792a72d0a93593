package render

import (
	"io"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/engine"
	"lockstep/internal/prose"
	"lockstep/nodes/backup"
)

// BackupContents is the output of `lockstepd backup inspect`.
type BackupContents struct {
	File         string          `json:"file"`
	SizeBytes    int64           `json:"bytes"`
	BackupHeader backup.Header   `json:"backup"`
	Locks        []BackupLock    `json:"locks"`
	Sessions     []BackupSession `json:"sessions"`
	PolicyRules  []BackupPolicy  `json:"rules"`
	// ACL is in the format accepted by `lockstep acl load`.
	ACL         admin.ACL `json:"acl"`
	PasswordIDs []string  `json:"passwords,omitempty"`
}

// BackupLock is a lock in a backup.
type BackupLock struct {
	Path          string         `json:"path"`
	Value         *string        `json:"value,omitempty"`
	Holders       []BackupHolder `json:"holders"`
	IsLockDelayed bool           `json:"delayed,omitempty"`
}

// BackupHolder is the holder of a lock in a backup.
type BackupHolder struct {
	Token      client.Token `json:"token"`
	Mode       string       `json:"mode"`
	Persistent bool         `json:"persistent,omitempty"`
	// Session is 0 for a persistent lock whose session has ended.
	Session uint64 `json:"session,omitempty"`
	Label   string `json:"label,omitempty"`
	IsLease bool   `json:"lease,omitempty"`
}

// BackupSession is a session or a lease in a backup.
type BackupSession struct {
	Session     uint64        `json:"session"`
	Principal   string        `json:"principal"`
	Label       string        `json:"label,omitempty"`
	TTL         time.Duration `json:"ttl_ns"`
	GrantCount  uint32        `json:"grants"`
	WaiterCount uint32        `json:"waiters"`
	// RemainingTTL is the time left on a lease. It is 0 if the lease has no TTL or is still waiting.
	IsLease      bool          `json:"lease,omitempty"`
	RemainingTTL time.Duration `json:"remaining_ns,omitempty"`
}

// BackupPolicy is a namespace policy in a backup.
type BackupPolicy struct {
	Path             string `json:"path"`
	QueuePolicy      string `json:"policy"`
	HierarchyEnabled bool   `json:"hierarchy"`
	DeadlockScheme   string `json:"deadlock_scheme"`
}

// NewBackupContents collects a backup's contents for printing.
func NewBackupContents(file string, bytes int64, h backup.Header, v *engine.View) BackupContents {
	b := BackupContents{
		File: file, SizeBytes: bytes, BackupHeader: h, Locks: []BackupLock{}, Sessions: []BackupSession{}, PolicyRules: []BackupPolicy{},
	}
	sessionIndexes := map[engine.SessionID]int{}
	for s := range v.Sessions(0) {
		sessionIndexes[s.ID] = len(b.Sessions)
		b.Sessions = append(b.Sessions, BackupSession{uint64(s.ID), s.Principal, s.Label, s.TTL, s.Grants, s.Waiters, s.IsLease, 0})
	}
	for l := range v.Locks("/", "") {
		lock := BackupLock{Path: l.Path, Holders: []BackupHolder{}, IsLockDelayed: len(l.LockDelays) > 0}
		if l.Value != nil {
			lock.Value = &l.Value.Data
		}
		for _, g := range l.Holders {
			s := new(BackupSession)
			if g.Session != 0 {
				s = &b.Sessions[sessionIndexes[g.Session]]
			}
			if s.IsLease && g.ExpiresAt != 0 {
				s.RemainingTTL = max(g.ExpiresAt.Sub(v.Time()), 1)
			}
			lock.Holders = append(lock.Holders, BackupHolder{client.Token(g.Token), g.Mode.String(), g.Persistent, s.Session, s.Label, s.IsLease})
		}
		b.Locks = append(b.Locks, lock)
	}
	for path, r := range v.AllRules() {
		b.PolicyRules = append(b.PolicyRules, BackupPolicy{path, r.Policy.String(), r.Hierarchy, r.DeadlockScheme.String()})
	}
	list, _ := v.ACL()
	b.ACL = acledit.FromAuthzList(list)
	for i := range list.Passwords {
		b.PasswordIDs = append(b.PasswordIDs, list.Passwords[i].ID)
	}
	return b
}

// WriteBackup prints a backup's contents, with at most limit rows per table.
func WriteBackup(w io.Writer, f Format, b BackupContents, limit int, now time.Time) error {
	if f != FormatTable {
		return EncodeDocument(w, f, b)
	}
	h := b.BackupHeader
	var p textBuffer
	p.printf("%s\nTerm %d, log index %d, last token %d. Members: %s.\n%s, %s, %s, %s with rules.\nPermissions: %s, %s, %s.\n",
		FormatBackupSummary(b.File, b.SizeBytes, h, now), h.Term, h.Index, h.LastToken, formatBackupMembers(h.Members),
		formatCount(h.SessionCount, "session")+formatLeaseCountSuffix(", ", h.LeaseCount),
		formatCount(h.GrantCount, "held lock"), formatCount(h.ValueCount, "value"), formatCount(len(b.PolicyRules), "namespace"),
		formatCount(len(b.ACL.Rules), "rule"), formatCount(len(b.ACL.Quotas), "quota"), formatCount(len(b.ACL.Revoked), "revocation"))
	if len(b.PasswordIDs) > 0 {
		p.printf("Restoring this backup reinstates %s, including any revoked since it was taken.\n", formatCount(len(b.PasswordIDs), "password"))
	}
	p.WriteString(FormatRestoredLeasesNote(h.LeaseCount))
	locks := newTable("LOCK", "MODE", "TOKEN>", "SESSION>", "HOLDER", "VALUE")
	for _, l := range b.Locks {
		value := ""
		if l.Value != nil {
			value = prose.FormatBytes(int64(len(*l.Value)))
		}
		if len(l.Holders) == 0 {
			locks.addRow(l.Path, textIf(l.IsLockDelayed, "lock delay"), "", "", "", value)
		}
		for _, g := range l.Holders {
			session, holder := formatNonZero(g.Session), g.Label
			if g.IsLease {
				session, holder = "", formatSessionName(client.SessionID(g.Session), g.IsLease, g.Label)
			}
			if g.Persistent {
				holder = strings.TrimSpace("persistent " + holder)
			}
			locks.addRow(l.Path, g.Mode, formatNumber(g.Token), session, holder, value)
		}
	}
	rules := newTable("SET AT", "QUEUE", "HIERARCHY", "DEADLOCKS")
	for _, r := range b.PolicyRules {
		rules.addRow(r.Path, r.QueuePolicy, formatOnOff(r.HierarchyEnabled), r.DeadlockScheme)
	}
	sessions := newTable("SESSION>", "PRINCIPAL", "LABEL", "TTL>", "LOCKS>", "WAITS>")
	leases := newTable("LEASE>", "PRINCIPAL", "LABEL", "TTL>", "LOCKS>", "TIME LEFT>")
	for _, s := range b.Sessions {
		if s.IsLease {
			leases.addRow(formatNumber(s.Session), s.Principal, s.Label, formatTTL(s.TTL),
				formatNumber(s.GrantCount), textIf(s.RemainingTTL > 0, formatDuration(s.RemainingTTL)))
			continue
		}
		sessions.addRow(formatNumber(s.Session), s.Principal, s.Label, formatDuration(s.TTL),
			formatNumber(s.GrantCount), formatNumber(s.WaiterCount))
	}
	for _, t := range []*table{locks, sessions, leases, rules} {
		more := len(t.rows) - limit
		t.rows = t.rows[:min(len(t.rows), limit)]
		p.printTableIfNotEmpty("\n", t)
		if more > 0 {
			p.printf("... and %d more (use -o json to list all)\n", more)
		}
	}
	return p.flushTo(w)
}

// FormatBackupSummary describes a backup in a sentence.
func FormatBackupSummary(file string, bytes int64, h backup.Header, now time.Time) EscapedLines {
	var p textBuffer
	p.printf("%s (%s): cluster %s, epoch %d, saved at %s (%s ago) by %s, %s.",
		file, prose.FormatBytes(bytes), h.Cluster, h.Epoch, h.SavedAt.UTC().Format("2006-01-02 15:04:05 MST"),
		formatDuration(now.Sub(h.SavedAt)), h.Node, h.Version)
	p.WriteString(textIf(h.IsOfflineBackup,
		"\nThis backup was taken from a stopped node's data directory. Other nodes may have had newer data."))
	return EscapedLines(p.String())
}

func formatBackupMembers(all []backup.Member) string {
	var texts []string
	for _, m := range all {
		texts = append(texts, m.Node+" at "+m.Address+textIf(!m.IsVoter, " (non-voter)"))
	}
	return strings.Join(texts, ", ")
}
