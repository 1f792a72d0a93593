package quic

import (
	"errors"
	"fmt"
	"io"
	"os"

	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
)

// Codes for closing a connection. The reason is sent in addition.
const (
	codeClosed   quicgo.ApplicationErrorCode = 0
	codeRejected                             = quicgo.ApplicationErrorCode(authn.CodeRejected)
	codeBusy                                 = quicgo.ApplicationErrorCode(authn.CodeBusy)
)

// codeWaited is TLS's internal_error. It ends a handshake that has waited in the queue for too long.
const codeWaited = 0x100 + quicgo.TransportErrorCode(80)

// codeReset is the error code of every stream reset.
const codeReset quicgo.StreamErrorCode = 1

// connError converts the reason why a connection ended to an error of package transport.
func connError(err error) error {
	if closed, is := errors.AsType[*quicgo.ApplicationError](err); is {
		return &transport.CloseError{Reason: closed.ErrorMessage, Remote: closed.Remote}
	}
	if errors.As(err, new(*quicgo.IdleTimeoutError)) {
		return fmt.Errorf("%w: the peer fell silent", transport.ErrLost)
	}
	if errors.As(err, new(*quicgo.StatelessResetError)) {
		return fmt.Errorf("%w: the peer was restarted", transport.ErrLost)
	}
	if errors.Is(err, quicgo.ErrTransportClosed) {
		return &transport.CloseError{Reason: "network closed"}
	}
	return fmt.Errorf("%w: %w", transport.ErrLost, err)
}

// streamError converts the error of a call on a stream to an error of package transport.
func streamError(operation string, err error) error {
	var reset *quicgo.StreamError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF):
		return io.EOF
	case errors.As(err, &reset):
		if reset.Remote {
			return fmt.Errorf("%w by the peer", transport.ErrReset)
		}
		return fmt.Errorf("%w here", transport.ErrReset)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("transport: %s: %w", operation, os.ErrDeadlineExceeded)
	case errors.Is(err, quicgo.ErrStreamClosed):
		return fmt.Errorf("%w: write after CloseWrite", transport.ErrClosed)
	}
	return connError(err)
}

// dialError converts the error of a failed dial for authn.At. own is the certificate that this process showed.
func dialError(own *certs.Credentials, err error) error {
	if rejected, is := errors.AsType[*quicgo.TransportError](err); is {
		switch {
		case rejected.ErrorCode == quicgo.ConnectionRefused, rejected.ErrorCode == codeWaited && rejected.Remote:
			return authn.ErrOverloaded
		case rejected.ErrorCode.IsCryptoError() && rejected.Remote:
			return authn.Alerted(own, rejected.ErrorCode.Message())
		case rejected.ErrorCode.IsCryptoError():
			return authn.Rejected(rejected)
		case !rejected.Remote && rejected.ErrorCode == quicgo.InternalError && rejected.ErrorMessage != "":
			return errors.New(rejected.ErrorMessage) // the system did not send the packet, and says why
		}
	}
	if closed, is := errors.AsType[*quicgo.ApplicationError](err); is {
		return authn.Declined(own, authn.Code(closed.ErrorCode), closed.ErrorMessage)
	}
	if errors.As(err, new(*quicgo.VersionNegotiationError)) {
		return authn.Rejected(err)
	}
	return err
}
