package transport

// Parker is a Stream or a Conn on which one can wait without a goroutine. A transport need not offer this.
//
// It saves the stacks of idle clients in nodes/peers, and gets no further users: block in a goroutine instead. A test in
// tools/repotest lists the users.
type Parker interface {
	// Park reports whether Read of a Stream without a read deadline, or AcceptStream of a Conn, would block. If so, it calls ready
	// once when that has changed, possibly before Park returns. Nobody may read, accept or park until then. ready must not block,
	// nor use the connection.
	Park(ready func()) (parked bool)
}

// Park is like Parker.Park for the reader's source. It returns false if that is not a Parker, or if a frame has begun to arrive.
func (f *FrameReader) Park(ready func()) (parked bool) {
	src, can := f.src.(Parker)
	if !can || f.start < f.end || f.pending != nil {
		return false
	}
	f.shrink()
	return src.Park(ready)
}
