package audit

import (
	"bytes"
	"cmp"
	"slices"
)

// rare lists the actions that occur infrequently but are worth keeping for a long time.
var rare = []Action{
	Revoking, Revoked, Broken, PolicySet, PermissionsSet, RoutesSet, MembersChanged, BackupSent, Rejected,
	ConnectionRejected, RunRepeated, RunDeleted,
}

// Use is the account category for all actions that are not rare.
const Use Action = "use"

// Account identifies the share of the audit log that a record is charged to. Each principal has one
// account for routine lock activity and one for each rare action, so a flood can only evict that
// principal's records of the same kind. Revocations are charged to the operator.
type Account struct {
	// Action is the action whose records are charged to this account, or Use for routine lock activity.
	Action    Action
	Principal string
}

// Account returns the account that r is charged to.
func (r *Record) Account() Account { return accountOf(r.Action, r.Principal, r.Actor) }

// AccountOf returns the account for an encoded record, leaving the principal JSON-escaped. For a Gap it returns
// the account whose records are missing, or the zero Account if the gap affects all accounts.
func AccountOf(line []byte) (a Account, gap bool) {
	action, principal := Action(field(line, `"action":"`)), string(field(line, `"principal":"`))
	if action == Gap {
		return Account{Action: Action(field(line, `"gap_action":"`)), Principal: principal}, true
	}
	return accountOf(action, principal, string(field(line, `"actor":"`))), false
}

func accountOf(action Action, principal, by string) Account {
	a := Account{Action: Use, Principal: cmp.Or(by, principal)}
	if by != "" && action != KeyDropped || slices.Contains(rare, action) {
		a.Action = action
	}
	return a
}

// field returns the JSON-escaped value that follows a key such as `"path":"`. A client-supplied string
// cannot be mistaken for a key, because its quotation marks are escaped.
func field(line []byte, key string) []byte {
	// Skip the leading quote. Quotes are so common that searching for one doubles the time.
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
