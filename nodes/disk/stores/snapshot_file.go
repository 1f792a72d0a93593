package stores

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"path"

	"github.com/hashicorp/raft"

	"lockstep/nodes/group/raftwire"
)

// A snapshot file has this format:
//
//	magic (8), data, description (JSON), footer
//	footer  length of the data (8), of the description (4), crc32c (4), magic (8)
//
// Integers are big endian. The checksum covers everything before it. A truncated file has no footer.
const (
	snapshotMagic      = "LKSNAP01"
	snapshotFooterSize = 8 + 4 + 4 + len(snapshotMagic)
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// writeFooter writes the description and the footer. sum returns the checksum of everything written so
// far.
func writeFooter(w io.Writer, meta raft.SnapshotMeta, sum func() (uint32, error)) error {
	description, err := json.Marshal(meta)
	if err != nil {
		return err
	}
	lengths := binary.BigEndian.AppendUint64(description, uint64(meta.Size))
	lengths = binary.BigEndian.AppendUint32(lengths, uint32(len(description)))
	if _, err := w.Write(lengths); err != nil {
		return err
	}
	checksum, err := sum()
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, checksum), snapshotMagic...))
	return err
}

type snapshotFile struct {
	*io.SectionReader
	io.Closer
	path string
}

func (s *snapshotStore) openFile(name string) (*snapshotFile, error) {
	size, err := s.files.Size(s.dir, name)
	if err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	f, err := s.files.OpenReader(s.dir, name)
	if err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	return &snapshotFile{io.NewSectionReader(f, 0, size), f, path.Join(s.dir, name)}, nil
}

// readMeta validates the file structure but not the checksum; see verifyChecksum.
func (f *snapshotFile) readMeta() (*raft.SnapshotMeta, error) {
	corrupt := func(format string, args ...any) (*raft.SnapshotMeta, error) {
		return nil, fmt.Errorf("%w: snapshot %s: %s", ErrCorrupt, f.path, fmt.Sprintf(format, args...))
	}
	size := f.Size()
	if size < int64(len(snapshotMagic)+snapshotFooterSize) {
		return corrupt("too short (%d bytes)", size)
	}
	footer := make([]byte, snapshotFooterSize)
	if _, err := f.ReadAt(footer, size-int64(snapshotFooterSize)); err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	if string(footer[16:]) != snapshotMagic {
		return corrupt("the footer is missing")
	}
	dataLen, metaLen := binary.BigEndian.Uint64(footer), int64(binary.BigEndian.Uint32(footer[8:]))
	if metaLen > maxSnapshotMetaBytes || dataLen > uint64(size) ||
		int64(len(snapshotMagic))+int64(dataLen)+metaLen+int64(snapshotFooterSize) != size {
		return corrupt("section lengths do not match the file size")
	}
	description := make([]byte, metaLen)
	if _, err := f.ReadAt(description, int64(len(snapshotMagic))+int64(dataLen)); err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	meta := new(raft.SnapshotMeta)
	if err := json.NewDecoder(bytes.NewReader(description)).Decode(meta); err != nil {
		return corrupt("invalid metadata: %v", err)
	}
	if meta.Size != int64(dataLen) {
		return corrupt("expected %d bytes of data, found %d", meta.Size, dataLen)
	}
	return meta, nil
}

func (f *snapshotFile) verifyChecksum() error {
	covered := f.Size() - int64(4+len(snapshotMagic))
	if covered < 0 {
		return fmt.Errorf("%w: snapshot %s: too short (%d bytes)", ErrCorrupt, f.path, f.Size())
	}
	from := bufio.NewReaderSize(io.NewSectionReader(f, 0, f.Size()), snapshotBufferSize)
	sum := crc32.New(crc32cTable)
	if _, err := io.CopyN(sum, from, covered); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	stored := make([]byte, 4)
	if _, err := io.ReadFull(from, stored); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	if want := binary.BigEndian.Uint32(stored); want != sum.Sum32() {
		return fmt.Errorf("%w: snapshot %s: checksum %08x, stored %08x: %s",
			ErrCorrupt, f.path, sum.Sum32(), want, raftwire.DamagedDiskAdvice("NODE"))
	}
	return nil
}
