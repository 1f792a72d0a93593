package redis

import (
	"cmp"
	"slices"
	"time"
)

// writeCondition represents an NX, XX, IFEQ or IFNE option. The zero condition always holds.
type writeCondition struct{ optionName, expectedValue string }

func (c writeCondition) isSatisfied(k *txnKey) bool {
	switch c.optionName {
	case "nx":
		return !k.exists() // fail even if the value matches, since many applications use a constant value
	case "xx":
		return k.exists()
	case "ifeq":
		return k.hasValue(c.expectedValue)
	case "ifne":
		return !k.exists() || k.value() != c.expectedValue
	}
	return true
}

// matchOption returns the option that matches word, or "".
func matchOption(word string, options ...string) string {
	if i := slices.IndexFunc(options, func(o string) bool { return equalFold(word, o) }); i >= 0 {
		return options[i]
	}
	return ""
}

// setOptions holds the options of SET. expiryOption is "ex", "px", "exat", "pxat", "keepttl" or "".
type setOptions struct {
	condition               writeCondition
	expiryOption, expiryArg string
	returnOldValue          bool
}

func parseSetOptions(words []string) (s setOptions, err error) {
	for len(words) > 0 {
		name, value := matchOption(words[0], "nx", "px", "ex", "xx", "ifeq", "ifne", "exat", "pxat", "keepttl", "get"), ""
		words = words[1:]
		if name != "nx" && name != "xx" && name != "keepttl" && name != "get" {
			if name == "" || len(words) == 0 {
				return s, errSyntax
			}
			value, words = words[0], words[1:]
		}
		earlier := ""
		switch name {
		case "get":
			s.returnOldValue = true
		case "nx", "xx", "ifeq", "ifne":
			earlier, s.condition = s.condition.optionName, writeCondition{name, value}
		default:
			earlier = s.expiryOption
			s.expiryOption, s.expiryArg = name, value
		}
		if cmp.Or(earlier, name) != name {
			return s, errSyntax
		}
	}
	return s, nil
}

func cmdSet(t *txn, args []string) (reply, error) {
	s, err := parseSetOptions(args[3:])
	if err != nil {
		return nullReply, err
	}
	return s.apply(t, args[0], args[1], args[2])
}

func setExHandler(expiryOption string) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		return setOptions{expiryOption: expiryOption, expiryArg: args[2]}.apply(t, args[0], args[1], args[3])
	}
}

func cmdGetSet(t *txn, args []string) (reply, error) {
	return setOptions{returnOldValue: true}.apply(t, args[0], args[1], args[2])
}

func (s setOptions) apply(t *txn, command, name, value string) (r reply, err error) {
	var d time.Duration
	hasExpiry := s.expiryOption != "" && s.expiryOption != "keepttl"
	if hasExpiry {
		d, err = t.parseExpiry(command, s.expiryOption, s.expiryArg)
		if err != nil {
			return nullReply, err
		} else if s.expiryArg[0] == '0' || s.expiryArg[0] == '-' {
			return nullReply, errInvalidExpiry(command)
		}
	}
	used := len(t.keys)
	k := t.keyByName(name)
	tested := t.scriptState != scriptStateNotRunning && len(t.keys) == used // the script has looked at the key before
	k.isCreateIfAbsent = k.isCreateIfAbsent || s.condition.optionName == "nx" || tested && !k.exists()
	satisfied := s.condition.isSatisfied(k)
	if s.returnOldValue && k.exists() {
		r = bulkReply(k.value())
	} else if !s.returnOldValue && satisfied {
		r = okReply
	}
	switch {
	case !satisfied:
		return r, nil
	case s.expiryOption == "keepttl":
		d = t.remainingTTL(k)
	case hasExpiry && d <= 0: // the expiry time is in the past
		return r, k.delete()
	}
	return r, k.set(value, d)
}

func cmdMSet(t *txn, args []string) (reply, error) {
	if len(args)%2 == 0 {
		return nullReply, errWrongArgCount(args[0])
	}
	for i := 1; i < len(args); i += 2 {
		if err := t.keyByName(args[i]).set(args[i+1], 0); err != nil {
			return nullReply, err
		}
	}
	return okReply, nil
}

// cmdSetNX implements SETNX and MSETNX.
func cmdSetNX(t *txn, args []string) (reply, error) {
	for i := 1; i < len(args) && len(args)%2 == 1; i += 2 {
		k := t.keyByName(args[i])
		k.isCreateIfAbsent = true
		if k.exists() {
			return intReply(0), nil
		}
	}
	_, err := cmdMSet(t, args)
	return intReply(1), err
}

func cmdDel(t *txn, args []string) (reply, error) {
	deleted := intReply(0)
	for _, name := range args[1:] {
		result, err := writeCondition{}.deleteIfSatisfied(t.keyByName(name))
		if err != nil {
			return nullReply, err
		}
		deleted.Int += result.Int
	}
	return deleted, nil
}

func cmdGetDel(t *txn, args []string) (reply, error) {
	k := t.keyByName(args[1])
	if !k.exists() {
		return nullReply, nil
	}
	value := bulkReply(k.value())
	return value, k.delete()
}

// cmdDelEx implements DELEX key [IFEQ value | IFNE value].
func cmdDelEx(t *txn, args []string) (reply, error) {
	var cond writeCondition
	if len(args) == 4 {
		cond = writeCondition{matchOption(args[2], "ifeq", "ifne"), args[3]}
	}
	if len(args) > 2 && cond.optionName == "" {
		return nullReply, errSyntax
	}
	return cond.deleteIfSatisfied(t.keyByName(args[1]))
}

func cmdDelIfEq(t *txn, args []string) (reply, error) {
	return writeCondition{"ifeq", args[2]}.deleteIfSatisfied(t.keyByName(args[1]))
}

func (c writeCondition) deleteIfSatisfied(k *txnKey) (reply, error) {
	if !k.exists() || !c.isSatisfied(k) {
		return intReply(0), nil
	}
	return intReply(1), k.delete()
}
