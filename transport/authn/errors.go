package authn

import (
	"errors"
	"fmt"
	"strings"

	"lockstep/transport"
	"lockstep/transport/certs"
)

// Code says why a node rejects a dialer. Codes travel over the network.
type Code uint8

const (
	// CodeRejected is the code for all reasons without a more specific one.
	CodeRejected Code = 1
	// CodeBusy says that the dialer may try again.
	CodeBusy Code = 2
	// From here on, each code stands for one of certificateErrors.
	codeCertificate Code = 16
)

// certificateErrors are the reasons for rejecting a certificate, in the order of their codes. Add new ones
// at the end.
var certificateErrors = []error{
	certs.ErrUnknownCA, certs.ErrExpired, certs.ErrKind, certs.ErrNoIdentity, certs.ErrNoCertificate,
}

// ErrDeclined is the transport.ErrRejected of a node that has proven who it is. Another transport would get the same response.
var ErrDeclined = fmt.Errorf("%w", transport.ErrRejected)

// Rejection returns the code and reason to send to a dialer whose certificate was rejected with err. The dialer knows the text of
// the errors of package certs, so only the rest is sent. The reason has at most transport.MaxCloseReason bytes.
func Rejection(err error) (code Code, reason string) {
	for i, known := range certificateErrors {
		if errors.Is(err, known) {
			facts := strings.TrimPrefix(strings.TrimPrefix(err.Error(), known.Error()), ": ")
			return codeCertificate + Code(i), transport.ClipReason(facts)
		}
	}
	return CodeRejected, transport.ClipReason(err.Error())
}

// DialError says why a dial has failed. Both transports return it, so that their errors read the same.
type DialError struct {
	// Kind is transport.ErrRejected, ErrDeclined, transport.ErrBusy or transport.ErrUnreachable.
	Kind error
	// Address is set by At.
	Address string
	Why     error
}

// Error returns the kind, the address and the reason.
func (e *DialError) Error() string { return fmt.Sprintf("%v: %s: %v", e.Kind, e.Address, e.Why) }

// Unwrap returns Kind and Why.
func (e *DialError) Unwrap() []error { return []error{e.Kind, e.Why} }

// At returns the error of a dial to an address. An error without a kind becomes transport.ErrUnreachable.
func At(address string, err error) error {
	if known, is := errors.AsType[*DialError](err); is {
		return &DialError{Kind: known.Kind, Address: address, Why: known.Why}
	}
	if errors.Is(err, transport.ErrRejected) || errors.Is(err, transport.ErrBusy) {
		return fmt.Errorf("%s: %w", address, err)
	}
	return &DialError{Kind: transport.ErrUnreachable, Address: address, Why: err}
}

var (
	// ErrNoResponse is the cause when a handshake takes too long.
	ErrNoResponse = errors.New("no answer within the handshake timeout")
	// ErrOverloaded is the error of a handshake that a node rejects because it has too many.
	ErrOverloaded error = &DialError{Kind: transport.ErrBusy, Why: errors.New("the node has too many new connections, or is stopping")}
)

// Declined is the inverse of Rejection. own is the certificate that this process showed.
func Declined(own *certs.Credentials, code Code, reason string) error {
	switch {
	case code == CodeBusy:
		return &DialError{Kind: transport.ErrBusy, Why: errors.New(reason)}
	case code >= codeCertificate && int(code-codeCertificate) < len(certificateErrors):
		return &DialError{Kind: ErrDeclined, Why: own.Rejected(certificateErrors[code-codeCertificate], reason)}
	}
	return &DialError{Kind: ErrDeclined, Why: errors.New(reason)}
}

// Alerted returns the error for a peer that has ended the handshake with a TLS alert.
func Alerted(own *certs.Credentials, alert string) error {
	why := fmt.Errorf("it does not accept this process's certificate or protocol (%s): %w", alert, own.Rejected(nil, ""))
	return &DialError{Kind: transport.ErrRejected, Why: why}
}

// Rejected returns the error for a handshake that this process has ended. It removes what TLS and QUIC say about an error of
// package certs.
func Rejected(err error) error {
	for _, known := range certificateErrors {
		if errors.Is(err, known) {
			_, facts, _ := strings.Cut(err.Error(), known.Error())
			return &DialError{Kind: transport.ErrRejected, Why: fmt.Errorf("%w%s", known, facts)}
		}
	}
	return &DialError{Kind: transport.ErrRejected, Why: err}
}

// IsCertificateError reports whether err is the rejection of a certificate.
func IsCertificateError(err error) bool {
	code, _ := Rejection(err)
	return code >= codeCertificate
}
