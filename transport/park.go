package transport

// Parker is an optional interface that lets a caller wait on a Stream or Conn without a goroutine.
//
// It exists to save stack memory for idle clients in nodes/peers. Do not use it elsewhere; block in a
// goroutine instead. A test in tools/repotest enforces this.
type Parker interface {
	// Park reports whether Stream.Read (without a deadline) or Conn.AcceptStream would block. If so,
	// ready is called once when that changes, possibly before Park returns. The caller must not read,
	// accept or park again until then. ready must not block or use the connection.
	Park(ready func()) (parked bool)
}

// Park calls Parker.Park on the reader's source. It returns false if the source is not a Parker or
// data is already buffered.
func (f *FrameReader) Park(ready func()) (parked bool) {
	src, ok := f.src.(Parker)
	if !ok || f.readPos < f.writePos || f.pendingErr != nil {
		return false
	}
	f.maybeShrinkBuffer()
	return src.Park(ready)
}
