package authn

import (
	"errors"
	"fmt"
	"strings"

	"lockstep/transport"
	"lockstep/transport/certs"
)

// RejectionCode is the reason for rejecting a connection. The values are part of the wire protocol.
type RejectionCode uint8

const (
	// CodeRejected is used when there is no more specific code.
	CodeRejected RejectionCode = 1
	// CodeBusy means that the node cannot accept the connection right now. The dialer may retry.
	CodeBusy RejectionCode = 2
	// firstCertRejectionCode+i is the code for certificateErrors[i].
	firstCertRejectionCode RejectionCode = 16
)

// certificateErrors are the reasons for rejecting a certificate, in the order of their codes. Add new ones
// at the end.
var certificateErrors = []error{
	certs.ErrUnknownCA, certs.ErrExpired, certs.ErrWrongCertType, certs.ErrNoIdentity, certs.ErrNoCertificate,
}

// ErrRejectedByNode is a transport.ErrRejected sent by an authenticated node, so trying another transport
// will not help.
var ErrRejectedByNode = fmt.Errorf("%w", transport.ErrRejected)

// EncodeRejection encodes a certificate error for sending to the dialer. The code identifies the
// sentinel error from package certs, and the reason holds the remaining detail, truncated to
// transport.MaxCloseReasonSize bytes.
func EncodeRejection(err error) (code RejectionCode, reason string) {
	for i, known := range certificateErrors {
		if errors.Is(err, known) {
			details := strings.TrimPrefix(strings.TrimPrefix(err.Error(), known.Error()), ": ")
			return firstCertRejectionCode + RejectionCode(i), transport.TruncateCloseReason(details)
		}
	}
	return CodeRejected, transport.TruncateCloseReason(err.Error())
}

// DialError describes a failed dial. Both transports use it so that their errors are consistent.
type DialError struct {
	// Kind is transport.ErrRejected, ErrRejectedByNode, transport.ErrBusy or transport.ErrUnreachable.
	Kind error
	// Address is the address that was dialed. It is filled in by WrapDialError.
	Address string
	Cause   error
}

// Error returns the kind, the address and the reason.
func (e *DialError) Error() string { return fmt.Sprintf("%v: %s: %v", e.Kind, e.Address, e.Cause) }

// Unwrap returns Kind and Cause.
func (e *DialError) Unwrap() []error { return []error{e.Kind, e.Cause} }

// WrapDialError annotates a dial error with the address. Unclassified errors are wrapped in
// transport.ErrUnreachable.
func WrapDialError(address string, err error) error {
	if known, ok := errors.AsType[*DialError](err); ok {
		return &DialError{Kind: known.Kind, Address: address, Cause: known.Cause}
	}
	if errors.Is(err, transport.ErrRejected) || errors.Is(err, transport.ErrBusy) {
		return fmt.Errorf("%s: %w", address, err)
	}
	return &DialError{Kind: transport.ErrUnreachable, Address: address, Cause: err}
}

var (
	// ErrNoResponse is the cause when a handshake takes too long.
	ErrNoResponse = errors.New("no response within the handshake timeout")
	// ErrOverloaded is returned when a node rejects a handshake because it has too many in progress.
	ErrOverloaded error = &DialError{Kind: transport.ErrBusy, Cause: errors.New("the node has too many new connections or is shutting down")}
)

// DecodeRejection converts a rejection code and reason received from the server into a DialError. creds holds
// the certificate that this process presented.
func DecodeRejection(creds *certs.Credentials, code RejectionCode, reason string) error {
	switch {
	case code == CodeBusy:
		return &DialError{Kind: transport.ErrBusy, Cause: errors.New(reason)}
	case code >= firstCertRejectionCode && int(code-firstCertRejectionCode) < len(certificateErrors):
		return &DialError{Kind: ErrRejectedByNode, Cause: creds.RejectionError(certificateErrors[code-firstCertRejectionCode], reason)}
	}
	return &DialError{Kind: ErrRejectedByNode, Cause: errors.New(reason)}
}

// NewTLSAlertError returns the error for a handshake that the peer aborted with a TLS alert.
func NewTLSAlertError(creds *certs.Credentials, alert string) error {
	cause := fmt.Errorf("the server did not accept the client's certificate or protocol (%s): %w", alert, creds.RejectionError(nil, ""))
	return &DialError{Kind: transport.ErrRejected, Cause: cause}
}

// NewLocalRejection returns the error for a handshake that this process aborted. It strips the TLS and QUIC
// prefixes from certificate errors.
func NewLocalRejection(err error) error {
	for _, known := range certificateErrors {
		if errors.Is(err, known) {
			_, details, _ := strings.Cut(err.Error(), known.Error())
			return &DialError{Kind: transport.ErrRejected, Cause: fmt.Errorf("%w%s", known, details)}
		}
	}
	return &DialError{Kind: transport.ErrRejected, Cause: err}
}

// IsCertificateError reports whether err was caused by a rejected certificate.
func IsCertificateError(err error) bool {
	code, _ := EncodeRejection(err)
	return code >= firstCertRejectionCode
}
