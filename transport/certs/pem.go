package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
)

const (
	certBlockType = "CERTIFICATE"
	keyBlockType  = "PRIVATE KEY"
)

// ParseBundle parses one or more CA certificates, and ignores the text around them. A damaged block,
// or one that is not a CA certificate, is an error.
func ParseBundle(text []byte) ([]*x509.Certificate, error) {
	blocks, err := decodePEM(text)
	if err != nil {
		return nil, err
	}
	var all []*x509.Certificate
	for _, block := range blocks {
		cert, err := parseCA(block.Block)
		if err != nil {
			return nil, fmt.Errorf("%w: the block at line %d %w", ErrInvalidPEM, block.line, err)
		}
		if !slices.ContainsFunc(all, cert.Equal) {
			all = append(all, cert)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: no %s block", ErrInvalidPEM, certBlockType)
	}
	return all, nil
}

func parseCA(block *pem.Block) (*x509.Certificate, error) {
	switch {
	case strings.HasSuffix(block.Type, keyBlockType):
		return nil, fmt.Errorf("is a private key, but the bundle must only contain CA certificates")
	case block.Type != certBlockType:
		return nil, fmt.Errorf("is a %q, not a %s", block.Type, certBlockType)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("is damaged: %w", err)
	}
	if !cert.IsCA || !cert.BasicConstraintsValid {
		return nil, fmt.Errorf("is a certificate for %q, which is not a CA", cert.Subject.CommonName)
	}
	return cert, nil
}

// EncodeBundle is the inverse of ParseBundle. It labels each certificate with a comment.
func EncodeBundle(cas []*x509.Certificate) []byte {
	var b bytes.Buffer
	for _, a := range cas {
		fmt.Fprintf(&b, "# %s, valid until %s\n", strings.ToValidUTF8(describeCA(a), "?"), formatTime(a.NotAfter))
		_ = pem.Encode(&b, &pem.Block{Type: certBlockType, Bytes: a.Raw}) // writing to a buffer cannot fail
	}
	return b.Bytes()
}

// ParseCertificate returns the first certificate in text.
func ParseCertificate(text []byte) (*x509.Certificate, error) {
	block, err := findPEMBlock(text, certBlockType)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: certificate: %w", ErrInvalidPEM, err)
	}
	return cert, nil
}

// parseChain returns a certificate and the issuing CAs that follow it in text. It skips other blocks, such as a key.
func parseChain(text []byte) ([]*x509.Certificate, error) {
	blocks, err := decodePEM(text)
	if err != nil {
		return nil, err
	}
	var all []*x509.Certificate
	for _, block := range blocks {
		if block.Type != certBlockType {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%w: certificate: %w", ErrInvalidPEM, err)
		}
		if len(all) > 0 && !cert.IsCA {
			return nil, fmt.Errorf("%w: %q is not a CA: put the leaf certificate first, followed by its intermediate CAs",
				ErrInvalidPEM, subjectName(cert))
		}
		all = append(all, cert)
	}
	switch {
	case len(all) == 0:
		return nil, fmt.Errorf("%w: no %s block", ErrInvalidPEM, certBlockType)
	case len(all) > maxChainLength:
		return nil, fmt.Errorf("%w: found %d certificates (maximum %d): include only the leaf and its intermediates",
			ErrInvalidPEM, len(all), maxChainLength)
	}
	return all, nil
}

// checkTLSCompatible returns an ErrWrongCertType if common TLS libraries would reject a node's certificate.
func checkTLSCompatible(cert *x509.Certificate) error {
	usable := true
	switch key := cert.PublicKey.(type) {
	case *rsa.PublicKey:
		usable = key.N.BitLen() >= 2048 && key.N.BitLen() <= 8192
	case *ecdsa.PublicKey:
		usable = key.Params().BitSize >= 256
	}
	if !usable {
		return fmt.Errorf("%w: unsupported key size: use ECDSA with P-256, or RSA with 2048 to 8192 bits", ErrWrongCertType)
	}
	if !cert.IsCA && bytes.Equal(cert.RawSubject, cert.RawIssuer) {
		return fmt.Errorf("%w: its subject matches the CA's, so OpenSSL treats it as self-signed; use a different common name", ErrWrongCertType)
	}
	if cert.KeyUsage != 0 && cert.KeyUsage&x509.KeyUsageDigitalSignature == 0 {
		return fmt.Errorf("%w: it is missing the key usage digitalSignature", ErrWrongCertType)
	}
	return nil
}

// parseKey parses the first private key in text. It supports PKCS #8, PKCS #1 and SEC 1 keys.
func parseKey(text []byte) (crypto.Signer, error) {
	block, err := findPEMBlock(text, keyBlockType)
	if err != nil {
		return nil, err
	}
	var key any
	switch block.Type {
	case "EC " + keyBlockType:
		key, err = x509.ParseECPrivateKey(block.Bytes)
	case "RSA " + keyBlockType:
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case keyBlockType:
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	default:
		return nil, fmt.Errorf("%w: unsupported key type %q", ErrInvalidPEM, block.Type)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: private key: %w", ErrInvalidPEM, err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("%w: the private key cannot be used for signing", ErrInvalidPEM)
	}
	return signer, nil
}

func keyMatchesCert(key crypto.Signer, cert *x509.Certificate) bool {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(cert.PublicKey)
}
