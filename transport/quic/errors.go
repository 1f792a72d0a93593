package quic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
	"lockstep/transport/certs"
)

// Codes for closing a connection. The reason is sent in addition.
const (
	codeClosed  quicgo.ApplicationErrorCode = 0
	codeRefused quicgo.ApplicationErrorCode = 1
	codeBusy    quicgo.ApplicationErrorCode = 2
	// From here on, each code stands for an error of package certs: see certificateErrors.
	codeCertificate quicgo.ApplicationErrorCode = 16
)

// certificateErrors are the reasons for refusing a certificate, in the order of their codes. Add new ones
// at the end.
var certificateErrors = []error{
	certs.ErrStranger, certs.ErrExpired, certs.ErrKind, certs.ErrNoIdentity, certs.ErrNoCertificate,
}

// refusal returns how a connection is closed whose dialer has a certificate that err refuses. The dialer
// knows the text of the package's errors, so only the rest is sent.
func refusal(err error) (quicgo.ApplicationErrorCode, string) {
	for i, known := range certificateErrors {
		if errors.Is(err, known) {
			facts := strings.TrimPrefix(strings.TrimPrefix(err.Error(), known.Error()), ": ")
			return codeCertificate + quicgo.ApplicationErrorCode(i), transport.ClipReason(facts)
		}
	}
	return codeRefused, transport.ClipReason(err.Error())
}

// refusedFor is the inverse of refusal. It returns nil if the code stands for no error of package certs.
func refusedFor(code quicgo.ApplicationErrorCode) error {
	if code < codeCertificate || int(code-codeCertificate) >= len(certificateErrors) {
		return nil
	}
	return certificateErrors[code-codeCertificate]
}

// codeWaited is with what TLS ends a handshake that has waited and found no room: its internal_error.
const codeWaited = 0x100 + quicgo.TransportErrorCode(80)

// codeReset is the error code of every stream reset.
const codeReset quicgo.StreamErrorCode = 1

// errHandshakeTimeout is the cause when Dial gets no answer.
var errHandshakeTimeout = errors.New("no answer within the handshake timeout")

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

// dialError converts the error of a failed dial to an error of package transport.
//
// own is the certificate that this process showed.
func dialError(ctx context.Context, address string, own *certs.Credentials, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("transport: dial %s: %w", address, context.Cause(ctx))
	}
	var refused *quicgo.TransportError
	if errors.As(err, &refused) {
		switch {
		case refused.ErrorCode == quicgo.ConnectionRefused, refused.ErrorCode == codeWaited && refused.Remote:
			return fmt.Errorf("%w: %s accepts too many connections at once, or is closing", transport.ErrBusy, address)
		case refused.ErrorCode.IsCryptoError() && refused.Remote:
			return fmt.Errorf("%w: %s does not accept this process's certificate or protocol (%s): %w",
				transport.ErrRefused, address, refused.ErrorCode.Message(), own.Refused(nil, ""))
		case refused.ErrorCode.IsCryptoError():
			return fmt.Errorf("%w: %s: %w", transport.ErrRefused, address, certificateError(refused))
		}
	}
	var closed *quicgo.ApplicationError
	if errors.As(err, &closed) {
		if why := refusedFor(closed.ErrorCode); why != nil {
			return fmt.Errorf("%w: %s: %w", transport.ErrRefused, address, own.Refused(why, closed.ErrorMessage))
		}
		refused := transport.ErrRefused
		if closed.ErrorCode == codeBusy {
			refused = transport.ErrBusy
		}
		return fmt.Errorf("%w: %s: %s", refused, address, closed.ErrorMessage)
	}
	if errors.As(err, new(*quicgo.VersionNegotiationError)) {
		return fmt.Errorf("%w: %s: %w", transport.ErrRefused, address, err)
	}
	if errors.Is(err, quicgo.ErrTransportClosed) {
		return fmt.Errorf("%w: network", transport.ErrClosed)
	}
	if refused != nil && !refused.Remote && refused.ErrorCode == quicgo.InternalError && refused.ErrorMessage != "" {
		err = errors.New(refused.ErrorMessage) // the system did not send the packet, and says why
	}
	return fmt.Errorf("%w: %s: %w", transport.ErrUnreachable, address, err)
}

// certificateError removes what TLS and QUIC say about an error of package certs.
func certificateError(err error) error {
	for _, known := range certificateErrors {
		if errors.Is(err, known) {
			_, facts, _ := strings.Cut(err.Error(), known.Error())
			return fmt.Errorf("%w%s", known, facts)
		}
	}
	return err
}
