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

// Application error codes for closing a connection.
const (
	codeClosed   quicgo.ApplicationErrorCode = 0
	codeRejected                             = quicgo.ApplicationErrorCode(authn.CodeRejected)
	codeBusy                                 = quicgo.ApplicationErrorCode(authn.CodeBusy)
)

// codeHandshakeQueueTimeout is the TLS internal_error alert, which is sent when a handshake times
// out in the queue.
const codeHandshakeQueueTimeout = 0x100 + quicgo.TransportErrorCode(80)

const codeStreamReset quicgo.StreamErrorCode = 1

func translateConnError(err error) error {
	if closed, ok := errors.AsType[*quicgo.ApplicationError](err); ok {
		return &transport.CloseError{Reason: closed.ErrorMessage, Remote: closed.Remote}
	}
	if errors.As(err, new(*quicgo.IdleTimeoutError)) {
		return fmt.Errorf("%w: the peer stopped responding", transport.ErrConnLost)
	}
	if errors.As(err, new(*quicgo.StatelessResetError)) {
		return fmt.Errorf("%w: the peer was restarted", transport.ErrConnLost)
	}
	if errors.Is(err, quicgo.ErrTransportClosed) {
		return &transport.CloseError{Reason: "network closed"}
	}
	return fmt.Errorf("%w: %w", transport.ErrConnLost, err)
}

func translateStreamError(operation string, err error) error {
	var reset *quicgo.StreamError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF):
		return io.EOF
	case errors.As(err, &reset):
		if reset.Remote {
			return fmt.Errorf("%w by the peer", transport.ErrStreamReset)
		}
		return fmt.Errorf("%w locally", transport.ErrStreamReset)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("transport: %s: %w", operation, os.ErrDeadlineExceeded)
	case errors.Is(err, quicgo.ErrStreamClosed):
		return fmt.Errorf("%w: write after CloseWrite", transport.ErrClosed)
	}
	return translateConnError(err)
}

// classifyDialError classifies a dial error for authn.WrapDialError. creds holds the certificate
// that this process presented.
func classifyDialError(creds *certs.Credentials, err error) error {
	if rejected, ok := errors.AsType[*quicgo.TransportError](err); ok {
		switch {
		case rejected.ErrorCode == quicgo.ConnectionRefused, rejected.ErrorCode == codeHandshakeQueueTimeout && rejected.Remote:
			return authn.ErrOverloaded
		case rejected.ErrorCode.IsCryptoError() && rejected.Remote:
			return authn.NewTLSAlertError(creds, rejected.ErrorCode.Message())
		case rejected.ErrorCode.IsCryptoError():
			return authn.NewLocalRejection(rejected)
		case !rejected.Remote && rejected.ErrorCode == quicgo.InternalError && rejected.ErrorMessage != "":
			return errors.New(rejected.ErrorMessage) // a send error from the OS
		}
	}
	if closed, ok := errors.AsType[*quicgo.ApplicationError](err); ok {
		return authn.DecodeRejection(creds, authn.RejectionCode(closed.ErrorCode), closed.ErrorMessage)
	}
	if errors.As(err, new(*quicgo.VersionNegotiationError)) {
		return authn.NewLocalRejection(err)
	}
	return err
}
