package transport

const (
	// MaxFrameSize is the maximum frame payload size, which also limits the size of a Raft request. Larger
	// messages are split across frames.
	MaxFrameSize = 64 << 20
	// FrameHeaderSize is the size of the frame header, which is the payload length as a big-endian uint32.
	FrameHeaderSize = 4
	// continuationBit is set in the length of a frame whose message continues in the next frame.
	continuationBit = 1 << 31
	// MaxCloseReasonSize is the maximum length of a close reason in bytes. Longer reasons are truncated to
	// fit in one packet.
	MaxCloseReasonSize = 256

	initialReadBufferSize = 128
	// readAheadSize is the size to which a reader's buffer grows on a busy stream of small frames.
	readAheadSize = 32 << 10
	// maxUnmeteredBuffer is the largest read buffer that is not charged to the ReadMeter. Most
	// streams never need more.
	maxUnmeteredBuffer = 4 << 10
	// LargeFrameThreshold is a frame size, in bytes, that fits a request with the largest allowed
	// lock value and path.
	LargeFrameThreshold = 5 << 10
	// maxRetainedBuffer is the largest buffer that is retained while unused.
	maxRetainedBuffer = 64 << 10
	// smallFramesBeforeShrink is how many consecutive frames must fit in maxRetainedBuffer before a larger read
	// buffer is released.
	smallFramesBeforeShrink = 64
	// smallWritesBeforeShrink is the number of consecutive small writes after which an oversized write
	// buffer is released.
	smallWritesBeforeShrink = 256
	// maxEmptyReads is the number of consecutive empty reads after which a FrameReader returns io.ErrNoProgress.
	maxEmptyReads = 100
)

// TruncateCloseReason truncates a close reason to MaxCloseReasonSize bytes.
func TruncateCloseReason(reason string) string {
	if len(reason) <= MaxCloseReasonSize {
		return reason
	}
	return reason[:MaxCloseReasonSize]
}
