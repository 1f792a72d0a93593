package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Action says what happened.
type Action string

// The actions. The comment of each action lists the fields that are set in addition to Time, the
// position, and Principal, Client, Host and Session of the client concerned.
const (
	// Granted: Path, Mode, Token.
	Granted Action = "granted"
	// Converted: Path, Mode (the new one), Token, Previous.
	Converted Action = "converted"
	// Released: Path, Mode, Token, HeldMS. The holder released the lock, or ended its session.
	// If another principal released a lease, also By.
	Released Action = "released"
	// Expired: Path, Mode, Token, HeldMS, Reason. The session or the hold ended, or a lease was abandoned. If the holder
	// had been asked to release the lock, also By.
	Expired Action = "expired"
	// Revoking: Path, Mode, Token, By, Reason. The holder was asked to release the lock.
	Revoking Action = "revoking"
	// Revoked: Path, Mode, Token, HeldMS, By, Reason. The holder released the lock because it was
	// asked to, or did not exist any more.
	Revoked Action = "revoked"
	// Broken: Path, Mode, Token, HeldMS, By, Reason. An operator ended the grant without asking its
	// holder.
	Broken Action = "broken"
	// KeyDropped: Path, Mode, Token, HeldMS, By, Reason. A client of the holder's own principal deleted or overwrote a key without
	// comparing its value. Some libraries release each lock so, and must not bury what operators have broken.
	KeyDropped Action = "key-dropped"
	// LeftLocked: Path, Mode, Token, Reason. The session has ended, and its persistent grant stays.
	LeftLocked Action = "left-locked"
	// ValueSet and ValueCleared: Path, Token, Reason. The log never contains the value.
	ValueSet     Action = "value-set"
	ValueCleared Action = "value-cleared"
	// PolicySet: Path, Reason (the rules that apply now).
	PolicySet Action = "policy-set"
	// PermissionsSet: Path ("/"), Reason (what was given and taken away).
	PermissionsSet Action = "permissions-set"
	// RoutesSet: Path ("/" or a namespace), Reason (what is new in the table of a federation).
	RoutesSet Action = "routes-set"
	// SessionOpened, SessionEnded and SessionExpired have no other fields.
	SessionOpened  Action = "session-opened"
	SessionEnded   Action = "session-ended"
	SessionExpired Action = "session-expired"
	// LeaseQueued: Path, Mode. A lease began with a wait. Its grant follows from the request of another client, so only this
	// record can have its Relay.
	LeaseQueued Action = "lease-queued"
	// RunRepeated: Path, Token, Reason (the ID and the attempt). A retry or rerun started a run ID again.
	RunRepeated Action = "run-repeated"
	// RunDeleted: Path, Token, Reason (the ID and its state). Principal deleted the record.
	RunDeleted Action = "run-deleted"
	// MembersChanged: Reason (the change). Only the leader records it.
	MembersChanged Action = "members-changed"
	// BackupSent: Host (the address). The client copied the whole state, or a part of it. Only the node that sent
	// it records it.
	BackupSent Action = "backup-sent"
	// Rejected: Host (the address, unless another node relayed the request), Path, Reason. The principal had no permission
	// to do it. Only the node that rejected it records it.
	Rejected Action = "rejected"
	// ConnectionRejected: Host (the address), Reason. Only the node that rejected it records it.
	ConnectionRejected Action = "connection-rejected"
	// Gap: After, Reason. Records between After and the position are missing here: all, or, with Of, Lost records of one
	// Account, the first of them at Since.
	Gap Action = "gap"
)

// Actions lists all actions except Gap.
func Actions() []Action {
	return []Action{
		Granted, Converted, Released, Expired, Revoking, Revoked, Broken, KeyDropped, LeftLocked, ValueSet, ValueCleared, PolicySet,
		PermissionsSet,
		SessionOpened, SessionEnded, SessionExpired, LeaseQueued, MembersChanged, BackupSent, Rejected, ConnectionRejected,
		RoutesSet, RunRepeated, RunDeleted,
	}
}

// Record is one line of the audit log.
type Record struct {
	// Time is the time of day by the clock of the leader that proposed the log entry. It is the same
	// on all nodes. Records that only one node has bear the time of that node.
	Time   time.Time `json:"time"`
	Action Action    `json:"action"`
	Path   string    `json:"path,omitempty"`
	// Principal is from the certificate of the client. Client is what the client says about itself,
	// and Host is the name or address of its machine.
	Principal string `json:"principal,omitempty"`
	Host      string `json:"host,omitempty"`
	Client    string `json:"client,omitempty"`
	Session   uint64 `json:"session,omitempty"`
	// Lease is set if Session is the number of a lease.
	Lease bool   `json:"lease,omitempty"`
	Mode  string `json:"mode,omitempty"`
	Token uint64 `json:"token,string,omitempty"`
	// Previous is the token before a conversion.
	Previous uint64 `json:"previous,string,omitempty"`
	// Link is the address of the holder's job, as the holder gave it. Only grants and conversions have it.
	Link string `json:"link,omitempty"`
	// HeldMS is how long the grant lasted since it was granted or last converted, in milliseconds.
	HeldMS int64 `json:"held_ms,omitempty"`
	// By is the principal of the operator who caused this, and ByClient what its client says about
	// itself.
	By       string `json:"by,omitempty"`
	ByClient string `json:"by_client,omitempty"`
	Reason   string `json:"reason,omitempty"`
	// Relay is the node through which the request came that caused this, unless its client was connected to the
	// leader. It is recorded with rare actions, sessions and leases, because a node could invent requests.
	Relay string `json:"relay,omitempty"`
	// Address and Credential belong to the connection of that request, as the node saw it. Unlike Client and Host, the client cannot
	// choose them. Credential is the serial number of a certificate, or "password:" and the ID of a password.
	Address    string `json:"address,omitempty"`
	Credential string `json:"credential,omitempty"`
	// Lost counts the missing records of a Gap, if the node knows the number. With Rejected and
	// ConnectionRejected, it counts similar records that were left out before this one.
	Lost uint64 `json:"lost,omitempty"`
	// Of is set if a Gap lacks only records of one Account, whose Principal is empty for those that wrote little.
	Of Action `json:"of,omitempty"`
	// After is the position before a Gap.
	After *Position `json:"after,omitempty"`
	Since time.Time `json:"since,omitzero"`
	Position
}

// Position is the place of a record. Records of one event have the same position on all nodes.
type Position struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
	// N counts the events and then the run changes of the log entry, or the records of a node after this entry.
	N uint32 `json:"n"`
	// Node is set for what only one node has seen.
	Node string `json:"node,omitempty"`
}

// Compare orders positions. The zero position comes first.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Index, q.Index), strings.Compare(p.Node, q.Node), cmp.Compare(p.N, q.N))
}

// MaxLine is more than the longest line has, even if each of its characters is escaped.
const MaxLine = 32 << 10

// encode appends a value as one line of JSON.
func encode(dst []byte, v any) []byte {
	b := bytes.NewBuffer(dst)
	encoder := json.NewEncoder(b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		panic("audit: " + err.Error()) // the only possible cause is a year beyond 9999, which clocks do not have
	}
	if line := b.Bytes()[len(dst):]; slices.Max(line) >= 0x7f {
		return escape(dst, bytes.Clone(line))
	}
	return b.Bytes()
}

// escape appends JSON, and escapes the characters that encoding/json leaves as they are although they
// do not print.
func escape(dst, line []byte) []byte {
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
		case unicode.IsPrint(r), r == '\n':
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

// ParseLine reads a line. Fields of later versions are ignored.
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
