package snapshotfile

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"
)

// A snapshot consists of a header followed by the state machine image, which is compressed and
// checksummed by zstd. The format is the same on disk and on the wire.
//
//	head  magic (4), version (2), zero (2), index (8), term (8), crc32c (4)
const (
	imageMagic   = "LKSI"
	imageVersion = 1
	headerSize   = 4 + 2 + 2 + 8 + 8 + 4
	// maxZstdWindowSize limits the memory used for decompression.
	maxZstdWindowSize = 8 << 20
)

// ErrCorrupt is returned by Read if the snapshot is corrupt.
var ErrCorrupt = errors.New("corrupt snapshot")

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// StateImage is a state machine's state at one log index.
type StateImage interface {
	WriteSnapshot(w io.Writer) error
}

// Write encodes image as a snapshot taken at the given index and term.
func Write(w io.Writer, index, term uint64, image StateImage) error {
	header := make([]byte, 0, headerSize)
	header = append(header, imageMagic...)
	header = binary.BigEndian.AppendUint16(header, imageVersion)
	header = append(header, 0, 0)
	header = binary.BigEndian.AppendUint64(header, index)
	header = binary.BigEndian.AppendUint64(header, term)
	header = binary.BigEndian.AppendUint32(header, crc32.Checksum(header, crc32cTable))
	if _, err := w.Write(header); err != nil {
		return err
	}
	encoder, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return err
	}
	if err := image.WriteSnapshot(encoder); err != nil {
		return errors.Join(err, encoder.Close())
	}
	return encoder.Close()
}

// Read reads a stored snapshot. It passes index, term and the machine's image to read, which
// must consume the whole image.
func Read(r io.Reader, read func(index, term uint64, image io.Reader) error) error {
	header := make([]byte, headerSize)
	if _, err := io.ReadFull(r, header); err != nil {
		return fmt.Errorf("%w: failed to read header: %w", ErrCorrupt, err)
	}
	sum := binary.BigEndian.Uint32(header[headerSize-4:])
	switch got := crc32.Checksum(header[:headerSize-4], crc32cTable); {
	case string(header[:4]) != imageMagic:
		return fmt.Errorf("%w: missing magic number %q", ErrCorrupt, imageMagic)
	case got != sum:
		return fmt.Errorf("%w: header checksum %08x, stored %08x", ErrCorrupt, got, sum)
	case binary.BigEndian.Uint16(header[4:]) != imageVersion:
		return fmt.Errorf("%w: unknown version %d: written by a newer version of Lockstep", ErrCorrupt, binary.BigEndian.Uint16(header[4:]))
	}
	// zstd would accept missing data as an empty image.
	body := bufio.NewReader(r)
	if _, err := body.Peek(1); err != nil {
		return fmt.Errorf("%w: no data after the header: %w", ErrCorrupt, err)
	}
	decoder, err := zstd.NewReader(body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindowSize))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	defer decoder.Close()
	if err := read(binary.BigEndian.Uint64(header[8:]), binary.BigEndian.Uint64(header[16:]), decoder); err != nil {
		return err
	}
	// Read to EOF in order to verify the trailing checksum.
	switch n, err := io.Copy(io.Discard, decoder); {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	case n > 0:
		return fmt.Errorf("%w: %d trailing bytes", ErrCorrupt, n)
	}
	return nil
}
