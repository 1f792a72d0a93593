package tcp

import (
	"errors"
	"fmt"
	"os"

	"lockstep/transport"
)

// Causes of transport.ErrConnLost.
var (
	errPeerUnresponsive  = errors.New("the peer stopped responding")
	errPeerDisconnected  = errors.New("the peer closed the connection unexpectedly")
	errPeerNotReading    = errors.New("the peer is not reading")
	errControlFrameFlood = errors.New("the peer sent too many control or empty frames")
)

// Stream and network errors.
var (
	errResetLocally    = fmt.Errorf("%w locally", transport.ErrStreamReset)
	errResetByPeer     = fmt.Errorf("%w by the peer", transport.ErrStreamReset)
	errReadDeadline    = fmt.Errorf("transport: read: %w", os.ErrDeadlineExceeded)
	errWriteDeadline   = fmt.Errorf("transport: write: %w", os.ErrDeadlineExceeded)
	errWriteAfterClose = fmt.Errorf("%w: write after CloseWrite", transport.ErrClosed)
	errNetworkClosed   = fmt.Errorf("%w: network", transport.ErrClosed)
)
