package certs

import "errors"

var (
	// ErrUnknownCA is returned for a certificate that none of the trusted CAs issued. It belongs to
	// another cluster, or one side lacks a CA of this cluster.
	ErrUnknownCA = errors.New("unknown certificate authority: no trusted CA issued the certificate; " +
		"both sides need certificates and the current ca.pem of one cluster")
	// ErrExpired is returned for a certificate that has expired or is not valid yet. A wrong wall
	// clock has the same effect.
	ErrExpired = errors.New("certificate expired or not valid yet: renew it, or correct the clock")
	// ErrKind is returned for a certificate of the CA that must not be used this way, such
	// as a client's certificate on a node.
	ErrKind = errors.New("certificate is of the wrong kind")
	// ErrNoIdentity is returned for a certificate that names neither a principal nor a node.
	ErrNoIdentity = errors.New("certificate names neither a principal nor a node")
	// ErrNamingRequired is returned by LoadNode if an external CA is trusted without naming rules.
	ErrNamingRequired = errors.New("an external CA requires explicit naming rules")
	// ErrNoCertificate is returned when the peer showed no certificate.
	ErrNoCertificate = errors.New("certificate missing: the peer did not present one")
	// ErrKey is returned for a private key that does not belong to the certificate.
	ErrKey = errors.New("key and certificate do not match: use the key for which the certificate was issued")
	// ErrPEM is returned for input that is not valid PEM of the expected kind.
	ErrPEM = errors.New("bad PEM")
	// ErrName is returned when a certificate is requested for an invalid name.
	ErrName = errors.New("certs: bad name")
)
