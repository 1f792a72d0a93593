package simnet

import (
	"time"

	"lockstep/internal/probe"
	"lockstep/transport"
)

const (
	// PacketSize is the number of bytes of a stream that count as one packet for the chances of a
	// Quality.
	PacketSize = 1200
	// LeastStall is the minimum time that a stream stalls after the loss of a packet, unless
	// Quality.Stall is set.
	LeastStall = 30 * time.Millisecond

	// maxLosses is how often one packet can be lost. A way that loses everything counts as cut.
	maxLosses = 6
	// narrowParcel is the maximum size of a parcel on a way with limited bandwidth, so that streams
	// take turns.
	narrowParcel = 4 << 10
	// breakPause is the maximum pause between a stream's last data and its break.
	breakPause = time.Millisecond
)

// stage is the next event of a parcel.
type stage uint8

const (
	// stageArrives means that the parcel reaches the other host.
	stageArrives stage = iota
	// stageDeparts means that the parcel has passed a way with limited bandwidth.
	stageDeparts
	// stageBreaks means that the parcel breaks its stream, shortly after the stream's last data.
	stageBreaks
)

// await schedules a parcel's next stage.
func (n *Net) await(p *parcel, due time.Duration, next stage) {
	p.stage = next
	n.agenda.Add(due, p)
}

func (n *Net) begin(p *parcel) {
	switch p.stage {
	case stageArrives:
		n.arrive(p)
	case stageDeparts:
		p.from.out.departed(p)
	case stageBreaks:
		n.breakStream(p)
	}
}

// way leads from one host to another. Its fields are guarded by net.mu.
type way struct {
	net  *Net
	ends ends
	// from and to are set once a connection between the hosts exists.
	from, to *Host
	quality  Quality
	plain    bool // the quality causes no delay and no random events
	cut      bool
	// stopped holds parcels that a cut stopped, in this order. They are sent again after the cut.
	stopped []*parcel
	// turns holds the flows that wait to send, the next one first. busy means that a parcel is
	// passing.
	turns []*flow
	busy  bool
}

// blocked reports whether nothing gets through.
func (w *way) blocked() bool { return w.cut || w.quality.Loss >= 1 }

// instant reports whether a parcel arrives as soon as it is sent.
func (w *way) instant() bool {
	return w.plain && !w.cut && !w.from.paused && !w.to.paused
}

func (w *way) set(q Quality) {
	blocked := w.blocked()
	w.quality = q
	w.plain = q == Quality{Stall: q.Stall}
	if blocked && !w.blocked() {
		w.resend()
	}
}

// longest returns the maximum number of bytes in a parcel.
func (w *way) longest() int {
	if w.quality.Bandwidth > 0 {
		return narrowParcel
	}
	return w.net.cfg.StreamWindow
}

// post sends a parcel over the way.
func (w *way) post(p *parcel) {
	switch f := p.flow; {
	case w.from.paused:
		w.from.unsent = append(w.from.unsent, p)
	case f != nil && (w.quality.Bandwidth > 0 || len(f.queue) > 0):
		f.queue = append(f.queue, p)
		if len(f.queue) == 1 {
			w.turns = append(w.turns, f)
		}
		if len(w.turns) > 1 {
			probe.Reached(probe.SimnetTookTurns)
		}
		w.passNext()
	default:
		w.launch(p)
	}
}

// passNext lets the next flow send one parcel.
func (w *way) passNext() {
	if w.busy || len(w.turns) == 0 {
		return
	}
	p := w.turns[0].queue[0]
	var takes time.Duration
	if bandwidth := w.quality.Bandwidth; bandwidth > 0 {
		takes = time.Duration(int64(p.bytes()) * int64(time.Second) / bandwidth)
	}
	w.busy = true
	w.net.await(p, w.net.agenda.Now()+takes, stageDeparts)
}

// departed handles a parcel that has passed the bandwidth limit.
func (w *way) departed(p *parcel) {
	f := w.turns[0]
	w.turns = w.turns[1:]
	f.queue[0] = nil
	if f.queue = f.queue[1:]; len(f.queue) > 0 {
		w.turns = append(w.turns, f)
	}
	w.busy = false
	w.launch(p)
	w.passNext()
}

// launch decides when a parcel arrives, and what it breaks.
func (w *way) launch(p *parcel) {
	q, rand := &w.quality, w.net.deps.Rand
	takes := q.Latency
	if q.Jitter > 0 {
		takes += time.Duration(rand.Int64N(int64(q.Jitter) + 1))
	}
	if p.flow != nil && p.purpose == transport.PurposeBulk {
		takes += w.lag(p.flow)
	}
	if q.NeedsChance() {
		takes += w.mishaps(p)
	}
	w.net.await(p, w.net.agenda.Now()+takes, stageArrives)
}

// lag returns the additional delay of a flow of bulk data.
func (w *way) lag(f *flow) time.Duration {
	if most := w.quality.BulkLag; most > 0 && !f.drawn {
		f.drawn, f.lag = true, time.Duration(w.net.deps.Rand.Int64N(int64(most)+1))
	}
	return f.lag
}

// mishaps draws the random events of each packet of a parcel, and returns the delay that they
// cause.
func (w *way) mishaps(p *parcel) time.Duration {
	q, rand := &w.quality, w.net.deps.Rand
	happens := func(chance float64) bool { return chance > 0 && rand.Float64() < chance }
	var delay time.Duration
	for range p.packets() {
		if happens(q.Duplicate) {
			w.net.note(Duplicated, p) // the receiver drops one of the two
		}
		if happens(q.Reorder) {
			w.net.note(Reordered, p)
			delay = max(delay, time.Duration(rand.Int64N(int64(w.stall()))))
		}
		var stalled time.Duration
		for again := w.stall(); stalled+again < again<<maxLosses && q.Loss < 1 && happens(q.Loss); {
			w.net.note(Lost, p)
			p.resent = true
			stalled = 2*stalled + again
		}
		delay = max(delay, stalled)
		if p.flow != nil && happens(q.StreamReset) {
			p.breaks = max(p.breaks, breaksStream)
		}
		if happens(q.Reset) {
			p.breaks = breaksConn
		}
	}
	return delay
}

// stall returns how long the sender takes to notice a lost packet.
func (w *way) stall() time.Duration {
	if w.quality.Stall > 0 {
		return w.quality.Stall
	}
	back := w.net.way(w.ends.to, w.ends.from).quality
	return max(LeastStall, 3*(w.quality.Latency+w.quality.Jitter+back.Latency+back.Jitter))
}

// resend sends the parcels again that a cut has stopped, except those whose sender has vanished.
func (w *way) resend() {
	stopped := w.stopped
	w.stopped = nil
	for _, p := range stopped {
		if p.from.vanished {
			probe.Reached(probe.SimnetNobodyToSendAgain)
			w.net.drop(p)
			continue
		}
		w.launch(p)
	}
}

// arrive handles a parcel at the end of its way.
func (n *Net) arrive(p *parcel) {
	w := p.from.out
	switch {
	case w.blocked():
		n.note(Stopped, p)
		w.stopped = append(w.stopped, p)
	case p.resent && p.from.vanished:
		n.drop(p)
	case w.to.paused:
		n.note(Waited, p)
		w.to.waiting = append(w.to.waiting, p)
	default:
		n.reach(p)
	}
}

// reach handles a parcel that has reached the socket of the other process.
func (n *Net) reach(p *parcel) {
	if p.flow == nil {
		n.deliver(p)
		return
	}
	n.inOrder(p)
}

// inOrder delivers a parcel once all earlier parcels of its flow were delivered.
func (n *Net) inOrder(p *parcel) {
	f := p.flow
	if p.place != f.taken {
		probe.Reached(probe.SimnetTooEarly)
		at := len(f.early)
		for at > 0 && f.early[at-1].place > p.place {
			at--
		}
		f.early = append(f.early, nil)
		copy(f.early[at+1:], f.early[at:])
		f.early[at] = p
		return
	}
	f.taken++
	n.deliver(p)
	for len(f.early) > 0 && f.early[0].place == f.taken {
		next := f.early[0]
		f.early = f.early[1:]
		f.taken++
		n.deliver(next)
	}
}

// deliver passes a parcel to the process that it is for.
func (n *Net) deliver(p *parcel) {
	switch {
	case p.flow != nil && p.flow.severed:
		n.drop(p)
	case p.breaks == breaksConn:
		n.note(Broke, p)
		p.from.conn.breakOff()
		n.done(p)
	case p.breaks == breaksStream:
		n.note(BrokeStream, p)
		p.flow.severed = true
		if p.data = p.data[:n.deps.Rand.IntN(len(p.data)+1)]; len(p.data) > 0 {
			probe.Reached(probe.SimnetBrokeMidway)
		}
		p.from.remote.receive(p)
		n.await(p, n.agenda.Now()+time.Duration(n.deps.Rand.Int64N(int64(breakPause))), stageBreaks)
	default:
		n.note(Arrived, p)
		p.from.remote.receive(p)
		n.done(p)
	}
}

// breakStream resets a parcel's stream on both sides.
func (n *Net) breakStream(p *parcel) {
	for _, s := range [2]*side{p.from.remote, p.from} {
		if st, known := s.streams[p.stream]; known && s.err == nil {
			st.fail(errBroken)
		}
	}
	n.done(p)
}

// drop discards a parcel. Later parcels of its flow are never delivered.
func (n *Net) drop(p *parcel) {
	n.note(Dropped, p)
	n.done(p)
}
