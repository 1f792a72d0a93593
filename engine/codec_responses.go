package engine

import "time"

// keptKind identifies the type of a cached response. It is 0 for responses that are not cached.
type keptKind uint8

// respond encodes a cached response.
func (x codec) respond(result *Result) codec {
	var kind keptKind
	if x.writes() {
		kind = (*result).kept()
	}
	x = x.byte((*byte)(&kind))
	if !x.writes() {
		if int(kind) >= len(newKept) || newKept[kind] == nil {
			*result = new(Done)
			return x.must(false)
		}
		*result = newKept[kind]()
	}
	return x.keptBody(*result)
}

func (x codec) granted(a *Granted) codec {
	return x.grants(&a.Grant, &a.AdditionalGrants).span(&a.HoldRemaining, MaxHold).position(&a.Position)
}

func (x codec) cancelled(a *Cancelled) codec {
	return x.byte((*byte)(&a.Outcome)).grants(&a.Grant, &a.AdditionalGrants).span(&a.HoldRemaining, MaxHold).position(&a.Position)
}

func (x codec) rejected(a *Rejected) codec {
	x = x.byte((*byte)(&a.Reason)).someGrant(&a.Holder).cause(&a.Cause).span(&a.RetryAfter, time.Duration(MaxLogTime))
	x = x.uint(&a.OwnerAge).links(&a.Links).position(&a.Position)
	if a.Reason.hasCustomDetail() {
		return x.string(&a.Detail)
	}
	if !x.writes() {
		a.Detail = detail(a.Reason, a.Cause)
	}
	return x
}

func (x codec) cause(c *Cause) codec {
	x = x.string(&c.Limit).uint32(&c.Quota).byte((*byte)(&c.Permission)).string(&c.Path)
	return x.byte((*byte)(&c.EndReason)).string(&c.Cluster).bool(&c.Inactive)
}

const minGrantBytes = 13

// grants encodes the grants of one request.
func (x codec) grants(first *Grant, and *[]Grant) codec {
	x = elements(x.grant(first), and, minGrantBytes)
	for i := range *and {
		x = x.grant(&(*and)[i])
	}
	return x
}

// grant encodes a grant within a response. The zero Grant takes one byte.
func (x codec) grant(g *Grant) codec {
	x = x.string(&g.Path)
	if g.Path == "" {
		return x
	}
	more := g.FirstToken != 0 || g.Permits != 0 || g.RevocationNumber != 0 || g.Persistent
	x = x.session(&g.Session).owner(&g.Owner).markedMode(&g.Mode, &more)
	x = x.token(&g.Token).token(&g.Floor).uint32(&g.HoldCount)
	x = x.position(&g.GrantedPosition).logTime(&g.GrantedAt).waiter(&g.Waiter).logTime(&g.ExpiresAt)
	if more {
		x = x.extras(&g.FirstToken, &g.Permits, &g.RevocationNumber, &g.Persistent, &g.Source)
		x = x.must(g.Source == nil)
	}
	return x
}

// someGrant encodes a grant that may be nil.
func (x codec) someGrant(g **Grant) codec {
	var some Grant
	if *g != nil {
		some = **g
	}
	x = x.grant(&some)
	if !x.writes() && some.Path != "" {
		*g = &some
	}
	return x
}

func (x codec) mode(m *Mode) codec {
	x = x.byte((*byte)(m))
	if !x.writes() && !m.Valid() {
		*m, x.data = 0, nil
	}
	return x
}

// moreFollows is set in the mode byte if the record is followed by optional fields.
const moreFollows = 0x80

// markedMode encodes a mode and the moreFollows flag in one byte.
func (x codec) markedMode(m *Mode, more *bool) codec {
	marked := *m
	if *more {
		marked |= moreFollows
	}
	x = x.byte((*byte)(&marked))
	if x.writes() {
		return x
	}
	*m, *more = marked&^moreFollows, marked&moreFollows != 0
	return x.must(m.Valid())
}

// Bit flags that indicate which optional grant fields are present.
const (
	extraFirst      = 1 << 0
	extraPermits    = 1 << 1
	extraRevocation = 1 << 2
	extraPersistent = 1 << 3 // no value follows
	extraSource     = 1 << 4
)

func (x codec) extras(first *Token, permits *uint32, revocation *uint64, persistent *bool, source **Source) codec {
	which := uint64(0)
	for i, set := range [...]bool{*first != 0, *permits != 0, *revocation != 0, *persistent, *source != nil} {
		if set {
			which |= 1 << i
		}
	}
	x = x.uint(&which).must(which != 0 && which < extraSource<<1)
	if which&extraFirst != 0 {
		x = x.token(first).must(*first != 0)
	}
	if which&extraPermits != 0 {
		x = x.uint32(permits).must(*permits != 0)
	}
	if which&extraRevocation != 0 {
		x = x.uint(revocation).must(*revocation != 0)
	}
	if which&extraSource != 0 {
		x = x.source(source)
	}
	if !x.writes() {
		*persistent = which&extraPersistent != 0
	}
	return x
}
