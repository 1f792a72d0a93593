package simnet

import (
	"fmt"
	"time"

	"lockstep/internal/probe"
	"lockstep/transport"
)

// parcel is the unit that travels over ways and that faults affect.
type parcel struct {
	kind    parcelKind
	purpose transport.Purpose
	stream  uint64
	data    []byte
	// size is the number of consumed bytes, for parcelCredit.
	size int
	// err is the error with which the receiving side ends, for parcelRefused and parcelClose.
	err error

	// The fields below are set when the parcel is sent.

	from *side
	// flow is the ordered sequence that contains the parcel, at position place. It is nil if the
	// order does not matter.
	flow  *flow
	place uint64
	stage stage // the next event
	// resent means that the sender had to send the parcel again. It arrives only if the sender was
	// alive until then.
	resent bool
	breaks breakage
}

type parcelKind uint8

const (
	// parcelConnect asks the listener for a connection.
	parcelConnect parcelKind = iota + 1
	// parcelAccepted confirms a connection.
	parcelAccepted
	// parcelRefused refuses a connection.
	parcelRefused
	// parcelOpen announces a stream.
	parcelOpen
	// parcelData carries data of a stream.
	parcelData
	// parcelFin marks the end of a stream's data.
	parcelFin
	// parcelCredit lets the writer of a stream send more.
	parcelCredit
	// parcelReset abandons a stream.
	parcelReset
	// parcelSlot lets the peer open one more stream.
	parcelSlot
	// parcelClose ends the connection.
	parcelClose
	// parcelForgotten responds to a parcel for a connection that the host has forgotten.
	parcelForgotten
)

// breakage is what a parcel breaks on arrival.
type breakage uint8

const (
	breaksNothing breakage = iota
	breaksStream
	breaksConn
)

// flow is the ordered sequence of parcels that one side sends on one stream.
type flow struct {
	// sent is the number of parcels sent so far. taken is the number of parcels delivered in order.
	sent, taken uint64
	// early holds parcels that arrived before their turn, sorted by place.
	early []*parcel
	// severed means that a parcel broke the stream. Later parcels are dropped.
	severed bool
	// queue holds parcels that wait for their turn on a way with limited bandwidth.
	queue []*parcel
	// lag is the additional delay of every parcel in the flow. It is valid once drawn is set.
	lag   time.Duration
	drawn bool
}

// overhead is the size of a packet's headers in bytes.
const overhead = 40

// bytes returns the size that counts against a way's bandwidth.
func (p *parcel) bytes() int { return len(p.data) + p.packets()*overhead }

// packets returns the number of packets that the parcel would take.
func (p *parcel) packets() int { return max(1, (len(p.data)+PacketSize-1)/PacketSize) }

// receive handles a parcel that arrived at this side. The sender owns the parcel's bytes.
func (s *side) receive(p *parcel) {
	if s.err != nil {
		s.unexpected(p)
		return
	}
	switch p.kind {
	case parcelConnect:
		s.admit()
	case parcelAccepted:
		s.established = true
		s.watchSilence()
		s.changed.fire()
	case parcelRefused, parcelClose, parcelForgotten:
		s.finish(p.err)
	case parcelOpen:
		s.incoming = append(s.incoming, s.newStream(p.stream, p.purpose))
		s.changed.fire()
	case parcelSlot:
		s.slots++
		s.changed.fire()
	case parcelData, parcelFin, parcelCredit, parcelReset:
		if st, known := s.streams[p.stream]; known {
			st.receive(p)
		}
	}
}

// unexpected handles a parcel for a connection that has ended on this side. If the process has
// forgotten the connection, it says so in its response, like QUIC's stateless reset.
func (s *side) unexpected(p *parcel) {
	s.net.note(Dropped, p)
	carriesData := p.kind == parcelOpen || p.kind == parcelData || p.kind == parcelFin || p.kind == parcelReset
	if !s.vanished || s.told || s.host.down || !carriesData {
		return
	}
	probe.Reached(probe.SimnetForgottenConnection)
	s.told = true
	s.transmit(nil, parcel{kind: parcelForgotten, err: fmt.Errorf("%w: %s has forgotten the connection", transport.ErrLost, s.host.name)})
}

// admit accepts or refuses a connection on the listening side.
func (s *side) admit() {
	h := s.host
	address := h.name + ":" + s.remote.port
	l, listening := h.listeners[s.remote.port]
	switch {
	case !listening && s.net.cfg.SilentPorts:
		s.finish(fmt.Errorf("%w: %s: nobody listens", transport.ErrUnreachable, address))
	case !listening:
		s.refuse(fmt.Errorf("%w: %s: nobody listens", transport.ErrUnreachable, address))
	case s.remote.host.who.Stranger:
		s.refuse(fmt.Errorf("%w: %s: certificate of a stranger, %s", transport.ErrRefused, address, s.peer.Principal))
	case len(l.backlog) >= s.net.cfg.Backlog:
		s.refuse(fmt.Errorf("%w: %s: too many connections wait", transport.ErrBusy, address))
	default:
		s.established = true
		s.send(nil, parcel{kind: parcelAccepted})
		if h.who.Stranger {
			return // the dialer will refuse the connection, so Accept must not return it
		}
		l.backlog = append(l.backlog, s)
		l.changed.fire()
		s.watchSilence()
	}
}

func (s *side) refuse(err error) {
	s.send(nil, parcel{kind: parcelRefused, err: err})
	s.finish(err)
}
