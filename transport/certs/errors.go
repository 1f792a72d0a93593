package certs

import "errors"

var (
	// ErrUnknownCA is returned for a certificate that does not chain to a trusted CA. Either it is from
	// another cluster, or one side has an outdated CA bundle.
	ErrUnknownCA = errors.New(
		"unknown certificate authority (check that both certificates were issued by this cluster's CA and that ca.pem is up to date)")
	// ErrExpired is returned for a certificate that has expired or is not valid yet. A wrong wall
	// clock has the same effect.
	ErrExpired = errors.New("certificate expired or not valid yet (renew it or check the system clock)")
	// ErrWrongCertType is returned for a trusted certificate that is used in the wrong role, such as a client
	// certificate on a node.
	ErrWrongCertType = errors.New("wrong type of certificate")
	// ErrNoIdentity is returned for a certificate that does not identify a principal or node.
	ErrNoIdentity = errors.New("certificate does not identify a principal or node")
	// ErrNamingRulesRequired is returned by LoadNode if an external CA is trusted without naming rules.
	ErrNamingRulesRequired = errors.New("an external CA requires explicit naming rules")
	// ErrNoCertificate is returned when the peer did not present a certificate.
	ErrNoCertificate = errors.New("no certificate presented")
	// ErrKeyMismatch is returned for a private key that does not belong to the certificate.
	ErrKeyMismatch = errors.New("key and certificate do not match")
	// ErrInvalidPEM is returned for input that is not valid PEM of the expected kind.
	ErrInvalidPEM = errors.New("invalid PEM")
	// ErrInvalidName is returned when a certificate is requested for an invalid name.
	ErrInvalidName = errors.New("invalid name")
)
