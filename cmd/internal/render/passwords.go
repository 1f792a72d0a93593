package render

import (
	"cmp"
	"io"
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/prose"
)

// PasswordState indicates whether a password is usable.
type PasswordState string

// The states of a password.
const (
	PasswordValid   PasswordState = "valid"
	PasswordExpired PasswordState = "expired"
	PasswordRevoked PasswordState = "revoked"
)

// Password is the output of the commands that issue, limit and revoke a password.
type Password struct {
	// PlaintextPassword is only available when the password is issued.
	PlaintextPassword string `json:"password,omitempty"`
	admin.Password
	State PasswordState `json:"state"`
	// DisconnectedClients lists the connections closed by revoking the password.
	DisconnectedClients []ClosedConnections `json:"disconnected,omitempty"`
}

// NewPassword adds the current state to a password.
func NewPassword(p admin.Password, now time.Time) Password {
	state := PasswordValid
	if !p.Expires.IsZero() && !now.Before(p.Expires) {
		state = PasswordExpired
	}
	return Password{Password: p, State: state}
}

// WritePassword prints the plaintext of a newly issued password, or the state and restrictions of an
// existing one.
func WritePassword(w io.Writer, f Format, p Password) error {
	switch {
	case f != FormatTable:
		return EncodeDocument(w, f, p)
	case p.PlaintextPassword != "":
		return Fprintf(w, "%s\n", prose.EscapeControl(p.PlaintextPassword))
	case p.State == PasswordRevoked:
		return Fprintf(w, "revoked: %s\n", FormatRevokedCredentials(admin.RevokedCertificate{Principal: p.Principal, Password: p.ID}))
	default:
		return WritePasswords(w, f, PasswordList{Passwords: []Password{p}})
	}
}

// PasswordList is the output of `lockstep passwords`.
type PasswordList struct {
	Passwords []Password      `json:"passwords"`
	ReadInfo  client.ReadInfo `json:"-"`
}

// NewPasswordList returns the ACL's passwords, sorted by principal and then by issue time.
func NewPasswordList(a *admin.Access, now time.Time) PasswordList {
	all := []Password{}
	for _, p := range a.Passwords {
		all = append(all, NewPassword(p, now))
	}
	slices.SortStableFunc(all, func(p, q Password) int {
		return cmp.Or(cmp.Compare(p.Principal, q.Principal), p.Issued.Compare(q.Issued))
	})
	return PasswordList{Passwords: all, ReadInfo: a.ReadInfo}
}

// WritePasswords prints password IDs and restrictions.
func WritePasswords(w io.Writer, f Format, l PasswordList) error {
	if f != FormatTable {
		return EncodeDocument(w, f, l)
	}
	if len(l.Passwords) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo, "No passwords found. To issue one:\n  lockstep passwords issue PRINCIPAL\n")
	}
	t := newTable("ID", "PRINCIPAL", "STATE", "ISSUED", "EXPIRES", "FROM", "NOTE")
	for _, p := range l.Passwords {
		var from []string
		for _, network := range p.Networks {
			from = append(from, network.String())
		}
		t.addRow(p.ID, p.Principal, string(p.State), p.Issued.Format(time.DateOnly),
			cmp.Or(textIf(p.Expires.IsZero(), "never"), p.Expires.Format(time.RFC3339)), cmp.Or(strings.Join(from, ","), "anywhere"), p.Note)
	}
	return printTableWithStaleness(w, t, l.ReadInfo)
}
