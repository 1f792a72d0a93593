package tcp

import (
	"errors"
	"fmt"
	"os"

	"lockstep/transport"
)

// Why a connection is lost.
var (
	errSilent     = errors.New("the peer fell silent")
	errGone       = errors.New("the peer has ended, or has given the connection up")
	errNotReading = errors.New("the peer does not read")
	errFlood      = errors.New("the peer sends too many frames without use")
)

// Errors of streams and networks.
var (
	errResetHere     = fmt.Errorf("%w here", transport.ErrReset)
	errResetByPeer   = fmt.Errorf("%w by the peer", transport.ErrReset)
	errReadDeadline  = fmt.Errorf("transport: read: %w", os.ErrDeadlineExceeded)
	errWriteDeadline = fmt.Errorf("transport: write: %w", os.ErrDeadlineExceeded)
	errWriteAfterEnd = fmt.Errorf("%w: write after CloseWrite", transport.ErrClosed)
	errNetworkClosed = fmt.Errorf("%w: network", transport.ErrClosed)
)
