package audit

import (
	"bytes"
	"cmp"
	"slices"
)

// rare lists the actions that few records have, and that matter long afterwards.
var rare = []Action{
	Revoking, Revoked, Broken, PolicySet, PermissionsSet, RoutesSet, MembersChanged, BackupSent, Rejected,
	ConnectionRejected, RunRepeated, RunDeleted,
}

// Use stands for all actions that are not rare.
const Use Action = "use"

// Account identifies the share of the audit log that a record is charged to. A principal has one account for its everyday use of locks, and
// one for each rare action. So it can displace records about itself only with many of the same kind, and no records about
// others. The records of a lock that an operator takes away belong to the operator.
type Account struct {
	// Of is a rare action, or Use.
	Of        Action
	Principal string
}

// Account returns the account of a record.
func (r *Record) Account() Account { return accountOf(r.Action, r.Principal, r.By) }

// AccountOf returns the account of a line, with the principal in its JSON-escaped form. If the line is a Gap, it is the
// account of what is missing, and empty if everything is.
func AccountOf(line []byte) (a Account, gap bool) {
	action, principal := Action(field(line, `"action":"`)), string(field(line, `"principal":"`))
	if action == Gap {
		return Account{Of: Action(field(line, `"of":"`)), Principal: principal}, true
	}
	return accountOf(action, principal, string(field(line, `"by":"`))), false
}

func accountOf(action Action, principal, by string) Account {
	a := Account{Of: Use, Principal: cmp.Or(by, principal)}
	if by != "" && action != KeyDropped || slices.Contains(rare, action) {
		a.Of = action
	}
	return a
}

// field returns the text after a key such as `"path":"`, in its JSON-escaped form. No string from a client can look like a key,
// because its quotation marks are escaped.
func field(line []byte, key string) []byte {
	// A search that begins with a quotation mark takes twice as long, because a line has so many.
	before, text, found := bytes.Cut(line, []byte(key[1:]))
	for found && !bytes.HasSuffix(before, []byte(key[:1])) {
		before, text, found = bytes.Cut(text, []byte(key[1:]))
	}
	return upToQuote(text)
}

// upToQuote returns the text before the first quotation mark that is not escaped, or nil if there is none.
func upToQuote(text []byte) []byte {
	if end := bytes.IndexByte(text, '"'); end > 0 && text[end-1] != '\\' {
		return text[:end]
	}
	for end := 0; end < len(text); end++ {
		switch text[end] {
		case '\\':
			end++
		case '"':
			return text[:end]
		}
	}
	return nil
}
