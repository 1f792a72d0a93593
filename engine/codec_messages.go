package engine

import (
	"fmt"
	"time"
)

// batchVersion is the first byte of every batch. Increment it whenever the format changes.
const batchVersion = 10

// Minimum encoded sizes, used to reject impossible element counts before allocating memory.
const (
	minCommandBytes     = 2 // Tick
	minLockRequestBytes = 4
)

// AppendBatch appends the canonical encoding of a batch to dst and returns it. The batch must have
// at most MaxBatchCommands commands, each accepted by ValidateCommand, and a time between 0 and MaxLogTime.
func AppendBatch(dst []byte, b Batch) []byte {
	n := len(b.Commands)
	x := newEncoder(append(dst, batchVersion)).logTime(&b.Time).elementCount(&n, minCommandBytes)
	for _, c := range b.Commands {
		kind := byte(c.Kind())
		x = x.byte(&kind).command(c)
	}
	return x.data
}

// DecodeBatch decodes the output of AppendBatch. The result does not alias data.
//
// It returns ErrNewerVersion for an unknown version or command kind, and ErrCorrupt for malformed
// input. Both errors are fatal to the node. A well-formed command with invalid contents is not a
// decoding error, because Apply rejects it identically on every replica.
func DecodeBatch(data []byte) (Batch, error) {
	var version, kind byte
	x := newDecoder(data).byte(&version)
	if !x.failed() && version != batchVersion {
		return Batch{}, newFormatVersionError("log entry", version, batchVersion)
	}
	var b Batch
	var n int
	x = x.logTime(&b.Time).elementCount(&n, minCommandBytes)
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
			return Batch{}, fmt.Errorf("%w: command %d of %d is of unknown kind %d", ErrNewerVersion, i+1, n, kind)
		}
		c := newCommand[kind]()
		x = x.command(c)
		if c, raises := c.(*RaiseClusterVersion); raises && !x.failed() && c.Version > MaxClusterVersion {
			return Batch{}, fmt.Errorf("%w: the log requires cluster version %d; this binary supports %d",
				ErrNewerVersion, c.Version, MaxClusterVersion)
		}
		b.Commands = append(b.Commands, c)
	}
	if !x.isFullyDecoded() {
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
	return x.string(&c.Label).string(&c.Host).string(&c.ClientKind).enclosingOwners(&c.EnclosingOwners)
}

func (x codec) acquire(c *Acquire) codec {
	x = x.owner(&c.Owner).string(&c.Path).byte((*byte)(&c.Mode)).int((*int64)(&c.Wait)).duration(&c.Hold).duration(&c.LockDelay)
	special := c.hasOptionalFields()
	x = x.boolAndOptionalSource(&special, &c.Source)
	if !special {
		return x // the common case
	}
	x = x.bool(&c.Persistent).uint32(&c.Permits).uint32(&c.TotalPermits).uint32(&c.Priority).lockRequests(&c.AdditionalLocks)
	return x.failUnless(c.hasOptionalFields())
}

func (x codec) acquireLease(c *AcquireLease) codec {
	x = x.hash(&c.SecretHash).string(&c.Principal).string(&c.Label).string(&c.Host).string(&c.ClientKind)
	x = x.string(&c.Path).byte((*byte)(&c.Mode))
	x = x.uint32(&c.Permits).uint32(&c.TotalPermits).lockRequests(&c.AdditionalLocks).int((*int64)(&c.Wait)).uint32(&c.Priority)
	return x.duration(&c.Hold).duration(&c.LockDelay).string(&c.Data).boolAndOptionalSource(&c.CheckVersion, &c.Source).version(&c.IfVersion)
}

func (cmd *Acquire) hasOptionalFields() bool {
	return cmd.Permits != 0 || cmd.TotalPermits != 0 || len(cmd.AdditionalLocks) != 0 || cmd.Priority != 0 || cmd.Persistent
}

func (x codec) lockRequests(requested *[]LockRequest) codec {
	x = encodeOrDecodeLength(x, requested, minLockRequestBytes)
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
	if !x.isEncoding() {
		c.Immediate, c.ForMove = flags&now != 0, flags&forMove != 0
	}
	return x.failUnless(flags <= now|forMove).string(&c.Reason)
}

// cachedResultKind identifies the type of a cached response. It is 0 for responses that are not cached.
type cachedResultKind uint8

func (x codec) cachedResponse(result *Result) codec {
	var kind cachedResultKind
	if x.isEncoding() {
		kind = (*result).cachedKind()
	}
	x = x.byte((*byte)(&kind))
	if !x.isEncoding() {
		if int(kind) >= len(newCachedResult) || newCachedResult[kind] == nil {
			*result = new(Done)
			return x.failUnless(false)
		}
		*result = newCachedResult[kind]()
	}
	return x.cachedResultBody(*result)
}

func (x codec) granted(a *Granted) codec {
	return x.grants(&a.Grant, &a.AdditionalGrants).boundedDuration(&a.HoldRemaining, MaxHold).position(&a.Position)
}

func (x codec) cancelled(a *Cancelled) codec {
	return x.byte((*byte)(&a.Outcome)).grants(&a.Grant, &a.AdditionalGrants).boundedDuration(&a.HoldRemaining, MaxHold).position(&a.Position)
}

func (x codec) rejected(a *Rejected) codec {
	x = x.byte((*byte)(&a.Reason)).optionalGrant(&a.Holder).rejectionCause(&a.Cause).boundedDuration(&a.RetryAfter, time.Duration(MaxLogTime))
	x = x.uint(&a.OwnerAge).deadlockLinks(&a.Links).position(&a.Position)
	if a.Reason.hasCustomDetail() {
		return x.string(&a.Detail)
	}
	return x // restoreSession derives the standard message
}

func (x codec) rejectionCause(c *Cause) codec {
	x = x.string(&c.Limit).uint32(&c.Quota).byte((*byte)(&c.Permission)).string(&c.Path)
	return x.byte((*byte)(&c.EndReason)).string(&c.Cluster).bool(&c.Inactive)
}

const minGrantBytes = 13

func (x codec) grants(first *Grant, additional *[]Grant) codec {
	x = encodeOrDecodeLength(x.grant(first), additional, minGrantBytes)
	for i := range *additional {
		x = x.grant(&(*additional)[i])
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
	x = x.session(&g.Session).owner(&g.Owner).modeAndOptionalFlag(&g.Mode, &more)
	x = x.token(&g.Token).token(&g.Floor).uint32(&g.HoldCount)
	x = x.position(&g.GrantedPosition).logTime(&g.GrantedAt).waiter(&g.Waiter).logTime(&g.ExpiresAt)
	if more {
		x = x.optionalGrantFields(&g.FirstToken, &g.Permits, &g.RevocationNumber, &g.Persistent, &g.Source)
		x = x.failUnless(g.Source == nil)
	}
	return x
}

func (x codec) optionalGrant(g **Grant) codec {
	var value Grant
	if *g != nil {
		value = **g
	}
	x = x.grant(&value)
	if !x.isEncoding() && value.Path != "" {
		*g = &value
	}
	return x
}

func (x codec) mode(m *Mode) codec {
	x = x.byte((*byte)(m))
	if !x.isEncoding() && !m.Valid() {
		*m, x.data = 0, nil
	}
	return x
}

// optionalFieldsFlag is set in the mode byte if the record is followed by optional fields.
const optionalFieldsFlag = 0x80

// modeAndOptionalFlag encodes a mode and optionalFieldsFlag in one byte.
func (x codec) modeAndOptionalFlag(m *Mode, more *bool) codec {
	marked := *m
	if *more {
		marked |= optionalFieldsFlag
	}
	x = x.byte((*byte)(&marked))
	if x.isEncoding() {
		return x
	}
	*m, *more = marked&^optionalFieldsFlag, marked&optionalFieldsFlag != 0
	return x.failUnless(m.Valid())
}

// Bit flags that indicate which optional grant fields are present.
const (
	grantFlagOriginalToken = 1 << 0
	grantFlagPermits       = 1 << 1
	grantFlagRevocation    = 1 << 2
	grantFlagPersistent    = 1 << 3 // no value follows
	grantFlagSource        = 1 << 4
)

func (x codec) optionalGrantFields(first *Token, permits *uint32, revocation *uint64, persistent *bool, source **Source) codec {
	present := uint64(0)
	for i, set := range [...]bool{*first != 0, *permits != 0, *revocation != 0, *persistent, *source != nil} {
		if set {
			present |= 1 << i
		}
	}
	x = x.uint(&present).failUnless(present != 0 && present < grantFlagSource<<1)
	if present&grantFlagOriginalToken != 0 {
		x = x.token(first).failUnless(*first != 0)
	}
	if present&grantFlagPermits != 0 {
		x = x.uint32(permits).failUnless(*permits != 0)
	}
	if present&grantFlagRevocation != 0 {
		x = x.uint(revocation).failUnless(*revocation != 0)
	}
	if present&grantFlagSource != 0 {
		x = x.source(source)
	}
	if !x.isEncoding() {
		*persistent = present&grantFlagPersistent != 0
	}
	return x
}
