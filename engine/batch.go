package engine

import "fmt"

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
