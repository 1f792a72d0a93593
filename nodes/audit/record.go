package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"lockstep/engine/unicode15"
)

// Action is the type of an audit record.
type Action string

// Audit actions. Each comment lists the fields that are set in addition to Time, Position and the
// client's Principal, Client, Host and Session.
const (
	// ActionGranted records that a lock was granted. It sets Path, Mode and Token.
	ActionGranted Action = "granted"
	// ActionConverted records a lock conversion. It sets Path, Mode (the new mode), Token and PreviousToken.
	ActionConverted Action = "converted"
	// ActionReleased records that the holder released a lock or closed its session. It sets Path, Mode, Token
	// and HeldMS. If another principal released a lease, it also sets Actor.
	ActionReleased Action = "released"
	// ActionExpired records that a lock was lost because its session or hold time expired, or its
	// lease was abandoned. It sets Path, Mode, Token, HeldMS and Reason. If a revocation was
	// pending, it also sets Actor.
	ActionExpired Action = "expired"
	// ActionRevokeRequested records that the holder was asked to release a lock. It sets Path, Mode,
	// Token, Actor and Reason.
	ActionRevokeRequested Action = "revoking"
	// ActionRevoked records that a revocation completed, because the holder either released the lock or no
	// longer existed. It sets Path, Mode, Token, HeldMS, Actor and Reason.
	ActionRevoked Action = "revoked"
	// ActionLockBroken records that an operator forcibly released a lock. It sets Path, Mode,
	// Token, HeldMS, Actor and Reason.
	ActionLockBroken Action = "broken"
	// ActionKeyDropped records that a client with the same principal as the holder deleted or overwrote a key
	// without checking its value. It sets the same fields as ActionLockBroken, but is a separate action because
	// some libraries release every lock this way.
	ActionKeyDropped Action = "key-dropped"
	// ActionGrantOrphaned records that a persistent grant outlived its session. It sets Path, Mode, Token and Reason.
	ActionGrantOrphaned Action = "left-locked"
	// ActionValueSet and ActionValueCleared record changes to a lock's value. They set Path, Token and Reason. The
	// value itself is never logged.
	ActionValueSet     Action = "value-set"
	ActionValueCleared Action = "value-cleared"
	// ActionPolicySet records a policy change for Path. Reason describes the new policy.
	ActionPolicySet Action = "policy-set"
	// ActionPermissionsSet records an ACL update. Path is "/", and Reason lists the changes.
	ActionPermissionsSet Action = "permissions-set"
	// ActionRoutesSet records a routing table update. Path is "/" or a namespace, and Reason lists the changes.
	ActionRoutesSet Action = "routes-set"
	// ActionSessionOpened, ActionSessionEnded and ActionSessionExpired record the session
	// lifecycle. They set no additional fields.
	ActionSessionOpened  Action = "session-opened"
	ActionSessionEnded   Action = "session-ended"
	ActionSessionExpired Action = "session-expired"
	// ActionLeaseQueued records that a lease request had to wait. It sets Path and Mode. The request's RelayNode
	// is recorded here, because the eventual grant is triggered by another client's request.
	ActionLeaseQueued Action = "lease-queued"
	// ActionJobRunRepeated records that a run was retried or rerun. It sets Path and Token, and Reason holds the
	// run ID and attempt number.
	ActionJobRunRepeated Action = "run-repeated"
	// ActionJobRunDeleted records that Principal deleted a run record. It sets Path and Token, and Reason holds
	// the run ID and state.
	ActionJobRunDeleted Action = "run-deleted"
	// ActionMembersChanged records the membership change described in Reason. It is only logged on the leader.
	ActionMembersChanged Action = "members-changed"
	// ActionBackupSent records that a client downloaded all or part of a backup. Host is the client's address.
	// It is only logged on the node that sent the backup.
	ActionBackupSent Action = "backup-sent"
	// ActionRejected records that permission was denied. It sets Path and Reason. Host is the client's
	// address, unless the request was relayed. It is only logged on the node that denied the request.
	ActionRejected Action = "rejected"
	// ActionConnectionRejected records that a connection from the address in Host was rejected. It sets
	// Reason, and is only logged on the node that rejected the connection.
	ActionConnectionRejected Action = "connection-rejected"
	// ActionGap indicates that records are missing between GapAfterPosition and this position, and
	// Reason explains why. If GapAction is set, only one account is affected. LostRecords and
	// GapStartTime then hold the number of missing records and the time of the first one.
	ActionGap Action = "gap"
)

// AllActions lists all actions except ActionGap.
func AllActions() []Action {
	return []Action{
		ActionGranted, ActionConverted, ActionReleased, ActionExpired, ActionRevokeRequested, ActionRevoked,
		ActionLockBroken, ActionKeyDropped, ActionGrantOrphaned, ActionValueSet, ActionValueCleared, ActionPolicySet,
		ActionPermissionsSet,
		ActionSessionOpened, ActionSessionEnded, ActionSessionExpired, ActionLeaseQueued, ActionMembersChanged,
		ActionBackupSent, ActionRejected, ActionConnectionRejected,
		ActionRoutesSet, ActionJobRunRepeated, ActionJobRunDeleted,
	}
}

// Record is one line of the audit log.
type Record struct {
	// Time is the leader's wall clock time when it proposed the log entry, so it is the same on all
	// nodes. Node-local records use the local clock.
	Time   time.Time `json:"time"`
	Action Action    `json:"action"`
	Path   string    `json:"path,omitempty"`
	// Principal is the authenticated identity. Client is the client's self-reported label, and Host is
	// its host name or address.
	Principal string `json:"principal,omitempty"`
	Host      string `json:"host,omitempty"`
	Client    string `json:"client,omitempty"`
	Session   uint64 `json:"session,omitempty"`
	// IsLease is set if Session identifies a lease.
	IsLease bool   `json:"lease,omitempty"`
	Mode    string `json:"mode,omitempty"`
	Token   uint64 `json:"token,string,omitempty"`
	// PreviousToken is the token before a conversion.
	PreviousToken uint64 `json:"previous_token,string,omitempty"`
	// JobLink is the job URL supplied by the holder. It is only set for grants and conversions.
	JobLink string `json:"link,omitempty"`
	// HeldMS is the time in milliseconds since the lock was granted or last converted.
	HeldMS int64 `json:"held_ms,omitempty"`
	// Actor and ActorClient are the principal and client label of the operator who caused the event.
	Actor       string `json:"actor,omitempty"`
	ActorClient string `json:"actor_client,omitempty"`
	Reason      string `json:"reason,omitempty"`
	// RelayNode is the node that forwarded the request to the leader, if any. It is recorded for rare
	// actions, sessions and leases, because a compromised node could forge requests.
	RelayNode string `json:"relay_node,omitempty"`
	// Address and Credential describe the request's connection. Unlike Client and Host, they are
	// observed by the node and cannot be spoofed. Credential is a certificate serial number, or
	// "password:" followed by a password ID.
	Address    string `json:"address,omitempty"`
	Credential string `json:"credential,omitempty"`
	// LostRecords is the number of records missing in a gap record, if known. For rejections, it
	// is the number of similar records suppressed before this one.
	LostRecords uint64 `json:"lost_records,omitempty"`
	// GapAction is set if a gap record affects only one account. Low-volume principals share an
	// account with an empty Principal.
	GapAction Action `json:"gap_action,omitempty"`
	// GapAfterPosition is the position before a gap record.
	GapAfterPosition *Position `json:"gap_after,omitempty"`
	GapStartTime     time.Time `json:"gap_since,omitzero"`
	Position
}

// Position locates a record in the audit log. A replicated event has the same position on all nodes.
type Position struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
	// Ordinal is the sequence number within the log entry: events first, then run changes. Node-local records
	// are numbered separately.
	Ordinal uint32 `json:"ordinal"`
	// Node is set for node-local records.
	Node string `json:"node,omitempty"`
}

// Compare orders positions. The zero position comes first.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Index, q.Index), strings.Compare(p.Node, q.Node),
		cmp.Compare(p.Ordinal, q.Ordinal))
}

// MaxLineBytes is an upper bound on the length of a line, even if every character is escaped.
const MaxLineBytes = 32 << 10

func appendJSONLine(dst []byte, v any) []byte {
	b := bytes.NewBuffer(dst)
	encoder := json.NewEncoder(b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		panic("audit: " + err.Error()) // only possible for years after 9999
	}
	if line := b.Bytes()[len(dst):]; slices.Max(line) >= 0x7f {
		return appendEscaped(dst, bytes.Clone(line))
	}
	return b.Bytes()
}

// appendEscaped appends a JSON line, escaping the non-printable characters that encoding/json passes through.
// Searches compare escaped text with stored lines and indexes, so the set of those characters must not change.
func appendEscaped(dst, line []byte) []byte {
	for len(line) > 0 {
		n := 0
		for n < len(line) && line[n] < 0x7f {
			n++
		}
		dst, line = append(dst, line[:n]...), line[n:]
		if len(line) == 0 {
			break
		}
		r, size := utf8.DecodeRune(line)
		switch {
		case unicode15.IsPrint(r), r == '\n':
			dst = append(dst, line[:size]...)
		case r > 0xffff:
			dst = append(dst, "\\ufffd"...)
		default:
			dst = fmt.Appendf(dst, "\\u%04x", r)
		}
		line = line[size:]
	}
	return dst
}

// ParseLine decodes a record, ignoring unknown fields.
func ParseLine(line []byte) (Record, error) {
	var r Record
	if err := json.Unmarshal(line, &r); err != nil {
		return Record{}, fmt.Errorf("audit: invalid record: %w", err)
	}
	if r.Action == "" || r.Time.IsZero() {
		return Record{}, fmt.Errorf("audit: invalid record: missing action or time")
	}
	return r, nil
}
