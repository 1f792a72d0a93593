package engine

import "fmt"

// batchVersion is the first byte of every batch. Any change of the format needs a new number. Old
// versions stay readable as long as logs may contain them.
const batchVersion = 2

// Lengths of the shortest encodings. They allow refusing a count before memory is allocated for it.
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

// DecodeBatch decodes the output of AppendBatch. The result shares no memory with data. DecodeBatch
// returns ErrVersion for a version or a kind of command that this program does not know, and
// ErrCorrupt for bytes that AppendBatch never writes. After either error the node must stop.
// Commands with invalid contents are not an error: Apply refuses them, equally on every replica.
func DecodeBatch(data []byte) (Batch, error) {
	var version, kind byte
	x := reader(data).byte(&version)
	if !x.failed() && version != batchVersion {
		return Batch{}, fmt.Errorf("%w: batch of version %d, this program knows %d", ErrVersion, version, batchVersion)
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
		if c, raises := c.(*RaiseLevel); raises && !x.failed() && c.Level > LastLevel {
			return Batch{}, fmt.Errorf("%w: the log continues at level %d, this program knows %d", ErrVersion, c.Level, LastLevel)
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
		x = x.session(&r.Session).uint32(&r.Incarnation).uint(&r.Sequence).uint(&r.AckedThrough)
		x = x.uint(&r.SeenThrough.Index).uint32(&r.SeenThrough.N)
	}
	return x.body(c)
}

func (x codec) openSession(c *OpenSession) codec {
	return x.hash(&c.SecretHash).lengthOf(c).duration(&c.Grace).string(&c.Principal).string(&c.Label).outersOf(c)
}

// outersFollow is added to the TTL of a session if it runs inside of other owners, which earlier versions do not
// know. No valid TTL is as long.
const outersFollow = 1 << 62

func (x codec) lengthOf(c *OpenSession) codec {
	ttl := c.TTL
	if len(c.Outers) > 0 {
		ttl += outersFollow
	}
	x = x.duration(&ttl)
	if !x.writes() {
		c.TTL = ttl
		if ttl >= outersFollow {
			c.TTL, c.Outers = ttl-outersFollow, make([]Outer, 1) // until outersOf reads them
		}
	}
	return x
}

func (x codec) outersOf(c *OpenSession) codec {
	if len(c.Outers) == 0 {
		return x
	}
	if !x.writes() {
		c.Outers = nil
	}
	return x.outers(&c.Outers).must(len(c.Outers) > 0)
}

// revoke encodes the grant, whether it is revoked at once, and the reason if there is one.
func (x codec) revoke(c *Revoke) codec {
	const now, reason = 1, 2
	flags := byte(0)
	if c.Now {
		flags |= now
	}
	if c.Reason != "" {
		flags |= reason
	}
	x = x.string(&c.Path).token(&c.Token).byte(&flags).must(flags <= now|reason)
	if !x.writes() {
		c.Now = flags&now != 0
	}
	if flags&reason == 0 {
		return x
	}
	return x.string(&c.Reason).must(c.Reason != "")
}

func (x codec) acquire(c *Acquire) codec {
	x = x.owner(&c.Owner).string(&c.Path).byte((*byte)(&c.Mode)).int((*int64)(&c.Wait)).duration(&c.Hold).duration(&c.Delay)
	special := c.special()
	x = x.bool(&special)
	if !special {
		return x // most requests
	}
	x = x.bool(&c.Persistent).uint32(&c.Permits).uint32(&c.Of).uint32(&c.Priority).uint(&c.Age).requested(&c.And)
	return x.must(c.special())
}

// special reports whether a request uses fields that most requests do not.
func (c *Acquire) special() bool {
	return c.Permits != 0 || c.Of != 0 || len(c.And) != 0 || c.Priority != 0 || c.Age != 0 || c.Persistent
}

func (x codec) requested(requested *[]LockRequest) codec {
	x = elements(x, requested, minWantBytes)
	for i := range *requested {
		w := &(*requested)[i]
		x = x.string(&w.Path).byte((*byte)(&w.Mode)).uint32(&w.Permits).uint32(&w.Of)
	}
	return x
}
