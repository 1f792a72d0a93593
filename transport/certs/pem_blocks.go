package certs

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	pemBeginMarker = "-----BEGIN "
	pemEndMarker   = "-----END "
)

// pemFragmentPattern matches a line that only a damaged block leaves outside a block: a marker, the
// start of one at the end of the file, or a full line of base64.
var pemFragmentPattern = regexp.MustCompile(`-----|^-+$|^[A-Za-z0-9+/]{64}\r?\n`)

// pemBlock is a PEM block and the number of its first line.
type pemBlock struct {
	*pem.Block
	line int
}

// decodePEM returns the blocks in text. It ignores byte order marks, # comments and explanatory text
// (RFC 7468, section 5.2). Unlike pem.Decode, it rejects a damaged block, because skipping one
// would silently remove a CA. The Java, Python and TypeScript clients apply the same rules.
func decodePEM(text []byte) ([]pemBlock, error) {
	if bytes.IndexByte(text, 0) >= 0 {
		return nil, fmt.Errorf("%w: found binary data or UTF-16: convert the file to PEM text in UTF-8", ErrInvalidPEM)
	}
	var blocks []pemBlock
	var blockText []byte // nil between blocks
	lineNumber, blockLine := 0, 0
	for line := range bytes.Lines(text) {
		lineNumber++
		line = bytes.TrimPrefix(line, []byte("\ufeff")) // concatenated files each start with one
		if blockText == nil && !bytes.HasPrefix(line, []byte(pemBeginMarker)) {
			if pemFragmentPattern.Match(line) && !bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) {
				return nil, fmt.Errorf("%w: line %d is part of an incomplete, damaged or indented block", ErrInvalidPEM, lineNumber)
			}
			continue
		}
		if blockText == nil {
			blockLine = lineNumber
		}
		blockText = append(blockText, line...)
		if !bytes.HasPrefix(line, []byte(pemEndMarker)) {
			continue
		}
		block, _ := pem.Decode(blockText)
		if block == nil || bytes.Count(blockText, []byte(pemBeginMarker)) > 1 { // Decode skips a block with no END line
			break
		}
		blocks, blockText = append(blocks, pemBlock{block, blockLine}), nil
	}
	if blockText != nil {
		return nil, fmt.Errorf("%w: the block at line %d is incomplete or damaged", ErrInvalidPEM, blockLine)
	}
	return blocks, nil
}

// ParseTLSKeyPair is tls.X509KeyPair with this package's PEM syntax. It does not verify the certificate.
func ParseTLSKeyPair(pair KeyPair) (tls.Certificate, error) {
	cert, err := normalizePEM(pair.Cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", pair.CertFile, err)
	}
	key, err := normalizePEM(pair.Key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", pair.KeyFile, err)
	}
	return tls.X509KeyPair(cert, key)
}

// normalizePEM returns only the blocks in text.
func normalizePEM(text []byte) (normalized []byte, err error) {
	blocks, err := decodePEM(text)
	for _, block := range blocks {
		normalized = append(normalized, pem.EncodeToMemory(block.Block)...)
	}
	return normalized, err
}

// findPEMBlock returns the first block whose type ends in blockType.
func findPEMBlock(text []byte, blockType string) (*pem.Block, error) {
	blocks, err := decodePEM(text)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(blocks, func(b pemBlock) bool { return strings.HasSuffix(b.Type, blockType) })
	if i < 0 {
		return nil, fmt.Errorf("%w: no %s block", ErrInvalidPEM, blockType)
	}
	return blocks[i].Block, nil
}
