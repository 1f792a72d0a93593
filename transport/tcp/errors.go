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
	errGone       = errors.New("the peer has exited or dropped the connection")
	errNotReading = errors.New("the peer is not reading")
	errFlood      = errors.New("the peer sent too many useless frames")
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
