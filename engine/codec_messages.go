package engine

import (
	"fmt"
	"time"
)

// batchVersion is the first byte of every batch. Increment it whenever the format changes.
const batchVersion = 10

// Minimum encoded sizes, used to reject impossible element counts before allocating memory.
const (
	minCommandBytes = 2 // Tick
	minWantBytes    = 4
)

// AppendBatch appends the canonical encoding of a batch to dst and returns it. The batch must have
// at most MaxBatchCommands commands, each accepted by Check, and a time between 0 and MaxLogTime.
func AppendBatch(dst []byte, b Batch) []byte {
	n := len(b.Commands)
	x := writer(append(dst, batchVersion)).logTime(&b.Time).count(&n, minCommandBytes)
	for _, c := range b.Commands {
		kind := byte(c.Kind())
		x = x.byte(&kind).command(c)
	}
	return x.data
}

// DecodeBatch decodes the output of AppendBatch. The result does not alias data.
//
// It returns ErrVersion for an unknown version or command kind, ErrObsolete for an old format, and ErrCorrupt
// for malformed input. All of these errors are fatal to the node. A well-formed command with invalid contents is
// not a decoding error, because Apply rejects it identically on every replica.
func DecodeBatch(data []byte) (Batch, error) {
	var version, kind byte
	x := reader(data).byte(&version)
	if !x.failed() && version != batchVersion {
		return Batch{}, formatError("log entry", version, batchVersion)
	}
	var b Batch
	var n int
	x = x.logTime(&b.Time).count(&n, minCommandBytes)
	if n > MaxBatchCommands {
		return Batch{}, fmt.Errorf("%w: batch of %d commands", ErrCorrupt, n)
	}
	b.Commands = make([]Command, 0, n)
	for i := range n {
		x = x.byte(&kind)
		if x.failed() {
			break
		}
		if int(kind) >= len(newCommand) || newCommand[kind] == nil {
			return Batch{}, fmt.Errorf("%w: command %d of %d is of unknown kind %d", ErrVersion, i+1, n, kind)
		}
		c := newCommand[kind]()
		x = x.command(c)
		if c, raises := c.(*RaiseClusterVersion); raises && !x.failed() && c.Version > MaxClusterVersion {
			return Batch{}, fmt.Errorf("%w: the log requires cluster version %d; this binary supports %d",
				ErrVersion, c.Version, MaxClusterVersion)
		}
		b.Commands = append(b.Commands, c)
	}
	if !x.done() {
		return Batch{}, fmt.Errorf("%w: batch of %d bytes", ErrCorrupt, len(data))
	}
	return b, nil
}

func (x codec) command(c Command) codec {
	if r := c.header(); r != nil {
		x = x.session(&r.Session).uint(&r.Sequence).uint(&r.AckedThrough)
		x = x.uint(&r.EventsSeenThrough.Index).uint32(&r.EventsSeenThrough.Ordinal)
	}
	return x.body(c)
}

func (x codec) openSession(c *OpenSession) codec {
	x = x.hash(&c.SecretHash).duration(&c.TTL).duration(&c.Grace).string(&c.Principal)
	return x.string(&c.Label).string(&c.Host).string(&c.ClientKind).outers(&c.EnclosingOwners)
}

func (x codec) acquire(c *Acquire) codec {
	x = x.owner(&c.Owner).string(&c.Path).byte((*byte)(&c.Mode)).int((*int64)(&c.Wait)).duration(&c.Hold).duration(&c.LockDelay)
	special := c.special()
	x = x.flagAndSource(&special, &c.Source)
	if !special {
		return x // the common case
	}
	x = x.bool(&c.Persistent).uint32(&c.Permits).uint32(&c.TotalPermits).uint32(&c.Priority).requested(&c.AdditionalLocks)
	return x.must(c.special())
}

func (x codec) acquireLease(c *AcquireLease) codec {
	x = x.hash(&c.SecretHash).string(&c.Principal).string(&c.Label).string(&c.Host).string(&c.ClientKind)
	x = x.string(&c.Path).byte((*byte)(&c.Mode))
	x = x.uint32(&c.Permits).uint32(&c.TotalPermits).requested(&c.AdditionalLocks).int((*int64)(&c.Wait)).uint32(&c.Priority)
	return x.duration(&c.Hold).duration(&c.LockDelay).string(&c.Data).flagAndSource(&c.CheckVersion, &c.Source).version(&c.IfVersion)
}

// special reports whether the request sets any rarely used fields.
func (c *Acquire) special() bool {
	return c.Permits != 0 || c.TotalPermits != 0 || len(c.AdditionalLocks) != 0 || c.Priority != 0 || c.Persistent
}

func (x codec) requested(requested *[]LockRequest) codec {
	x = elements(x, requested, minWantBytes)
	for i := range *requested {
		w := &(*requested)[i]
		x = x.string(&w.Path).byte((*byte)(&w.Mode)).uint32(&w.Permits).uint32(&w.TotalPermits)
	}
	return x
}

// revoke encodes both flags in one byte.
func (x codec) revoke(c *Revoke) codec {
	const now, forMove = 1, 2
	var flags byte
	if c.Immediate {
		flags |= now
	}
	if c.ForMove {
		flags |= forMove
	}
	x = x.string(&c.Path).token(&c.Token).byte(&flags)
	if !x.writes() {
		c.Immediate, c.ForMove = flags&now != 0, flags&forMove != 0
	}
	return x.must(flags <= now|forMove).string(&c.Reason)
}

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
