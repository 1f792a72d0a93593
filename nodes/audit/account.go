package audit

import (
	"bytes"
	"cmp"
	"slices"
)

// longRetentionActions are worth keeping for a long time.
var longRetentionActions = []Action{
	ActionRevokeRequested, ActionRevoked, ActionLockBroken, ActionPolicySet, ActionPermissionsSet,
	ActionRoutesSet, ActionMembersChanged, ActionBackupSent, ActionRejected,
	ActionConnectionRejected, ActionJobRunRepeated, ActionJobRunDeleted,
}

// ActionRoutine is the account category for all actions that are not rare.
const ActionRoutine Action = "use"

// QuotaAccount identifies the share of the audit log that a record is charged to. Each principal has one
// account for routine lock activity and one for each rare action, so a flood can only evict that
// principal's records of the same kind. Revocations are charged to the operator.
type QuotaAccount struct {
	// Action is the action whose records are charged to this account, or ActionRoutine for routine lock activity.
	Action    Action
	Principal string
}

// QuotaAccount returns the account that r is charged to.
func (r *Record) QuotaAccount() QuotaAccount { return newQuotaAccount(r.Action, r.Principal, r.Actor) }

// ParseQuotaAccount returns the account for an encoded record, leaving the principal JSON-escaped.
// For a gap record it returns the account whose records are missing, or the zero account if the gap
// affects all accounts.
func ParseQuotaAccount(line []byte) (a QuotaAccount, gap bool) {
	action, principal := Action(jsonField(line, `"action":"`)), string(jsonField(line, `"principal":"`))
	if action == ActionGap {
		return QuotaAccount{Action: Action(jsonField(line, `"gap_action":"`)), Principal: principal}, true
	}
	return newQuotaAccount(action, principal, string(jsonField(line, `"actor":"`))), false
}

func newQuotaAccount(action Action, principal, by string) QuotaAccount {
	a := QuotaAccount{Action: ActionRoutine, Principal: cmp.Or(by, principal)}
	if by != "" && action != ActionKeyDropped || slices.Contains(longRetentionActions, action) {
		a.Action = action
	}
	return a
}

// jsonField returns the JSON-escaped value that follows a key such as `"path":"`. A client-supplied string
// cannot be mistaken for a key, because its quotation marks are escaped.
func jsonField(line []byte, key string) []byte {
	// Skip the leading quote. Quotes are so common that searching for one doubles the time.
	before, text, found := bytes.Cut(line, []byte(key[1:]))
	for found && !bytes.HasSuffix(before, []byte(key[:1])) {
		before, text, found = bytes.Cut(text, []byte(key[1:]))
	}
	return textBeforeQuote(text)
}

// textBeforeQuote returns the text before the first quotation mark that is not escaped, or nil if there is none.
func textBeforeQuote(text []byte) []byte {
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
