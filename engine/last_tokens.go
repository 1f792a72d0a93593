package engine

import "lockstep/engine/mode"

// lastTokens holds a token for each mode. It has a short form for the usual lock, near which nothing was ever shared: that lock has
// a token for Exclusive, has inherited one token for all other modes that are announced as IntentExclusive, and has none for the rest.
type lastTokens struct {
	exclusive, inherited Token
	// long is nil in the short form. Otherwise it has all tokens. It belongs to one record.
	long *[mode.Last]Token
}

// clone returns a copy for another record.
func (t *lastTokens) clone() lastTokens {
	if t.long == nil {
		return *t
	}
	return lastTokens{long: new(*t.long)}
}

func (t *lastTokens) of(m Mode) Token {
	switch {
	case t.long != nil:
		return t.long[m-1]
	case m == Exclusive:
		return t.exclusive
	case mode.Intent(m) == IntentExclusive:
		return t.inherited
	default:
		return 0
	}
}

// all returns the token of each mode m at index m-1.
func (t *lastTokens) all() (all [mode.Last]Token) {
	if t.long != nil {
		return *t.long
	}
	for i := range all {
		all[i] = t.of(Mode(i + 1))
	}
	return all
}

func (t *lastTokens) set(m Mode, token Token) {
	switch {
	case t.long != nil:
		t.long[m-1] = token
	case m == Exclusive:
		t.exclusive = token
	default:
		all := t.all()
		all[m-1] = token
		t.setAll(all)
	}
}

func (t *lastTokens) setAll(all [mode.Last]Token) {
	if t.long == nil {
		t.exclusive, t.inherited = all[Exclusive-1], all[IntentExclusive-1]
		if t.all() == all {
			return
		}
		t.long = new([mode.Last]Token)
	}
	*t.long = all
}
