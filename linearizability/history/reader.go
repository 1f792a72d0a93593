package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// Reader reads the output of a Writer line by line and returns an error for lines out of order. It
// ignores unknown fields, which later versions may add. It is not safe for concurrent use.
type Reader struct {
	in         *bufio.Reader
	lineNumber int
	lastSeq    uint64
	lastTime   time.Duration
	buf        []byte
}

// NewReader returns a Reader that reads from in.
func NewReader(in io.Reader) *Reader { return &Reader{in: bufio.NewReaderSize(in, 64<<10)} }

// Next returns the next line, io.EOF after the last one, or a *CorruptLineError that wraps ErrSyntax,
// ErrInvalidValue, ErrOutOfOrder, ErrUnknownVersion, ErrLineTooLong or the file's error.
func (r *Reader) Next() (Line, error) {
	text, err := r.readLine()
	if errors.Is(err, io.EOF) {
		return Line{}, io.EOF
	}
	r.lineNumber++
	if err != nil {
		return Line{}, &CorruptLineError{Line: r.lineNumber, Err: err}
	}
	l, err := decodeLine(text)
	if err == nil {
		err = r.checkOrder(l)
	}
	if err != nil {
		return Line{}, &CorruptLineError{Line: r.lineNumber, Err: err}
	}
	return l, nil
}

// readLine returns the text of the next line without the newline. It is valid until the next call.
func (r *Reader) readLine() ([]byte, error) {
	r.buf = r.buf[:0]
	for {
		part, err := r.in.ReadSlice('\n')
		r.buf = append(r.buf, part...)
		switch {
		case len(r.buf) > MaxLineBytes:
			return nil, fmt.Errorf("%w: more than %d bytes", ErrLineTooLong, MaxLineBytes)
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF) && len(r.buf) > 0:
			return r.buf, nil // the newline at the end may be missing
		case err != nil:
			return nil, err
		}
		return bytes.TrimSuffix(r.buf, []byte("\n")), nil
	}
}

func (r *Reader) checkOrder(l Line) error {
	header, isHeader := l.Event.(Header)
	switch {
	case l.Seq != r.lastSeq+1:
		return fmt.Errorf("%w: seq %d after %d", ErrOutOfOrder, l.Seq, r.lastSeq)
	case l.At < r.lastTime:
		return fmt.Errorf("%w: at %v after %v", ErrOutOfOrder, l.At, r.lastTime)
	case isHeader != (l.Seq == 1):
		return fmt.Errorf("%w: the header must be the first line, and occur only once", ErrOutOfOrder)
	case isHeader && header.Version != FormatVersion:
		return fmt.Errorf("%w: the history has version %d; this program supports %d", ErrUnknownVersion, header.Version, FormatVersion)
	}
	r.lastSeq, r.lastTime = l.Seq, l.At
	return nil
}

// ReadAll reads a complete history. On error, it also returns the lines read so far.
func ReadAll(in io.Reader) (*Log, error) {
	r := NewReader(in)
	log := new(Log)
	for {
		l, err := r.Next()
		if errors.Is(err, io.EOF) {
			return log, nil
		}
		if err != nil {
			return log, err
		}
		log.Lines = append(log.Lines, l)
	}
}

// ParseLine parses a single line, without checking its position in a history. Errors wrap
// ErrSyntax, ErrInvalidValue or ErrLineTooLong.
func ParseLine(text []byte) (Line, error) {
	if len(text) > MaxLineBytes {
		return Line{}, fmt.Errorf("%w: more than %d bytes", ErrLineTooLong, MaxLineBytes)
	}
	return decodeLine(text)
}

func decodeLine(text []byte) (Line, error) {
	var head struct {
		Seq  *uint64        `json:"seq"`
		At   *time.Duration `json:"at"`
		Kind Kind           `json:"kind"`
		In   string         `json:"in"`
	}
	// Writer emits seq, at and kind first, so only the start of the line has to be parsed twice.
	mayHaveCluster := bytes.Contains(text, []byte(`"in"`))
	if mayHaveCluster || unmarshalJSON(lineHeaderJSON(text), &head) != nil || head.Seq == nil || head.At == nil || head.Kind == 0 {
		if err := unmarshalJSON(text, &head); err != nil {
			return Line{}, err
		}
	}
	if head.Seq == nil || head.At == nil || *head.At < 0 {
		return Line{}, fmt.Errorf("%w: seq or at is missing", ErrSyntax)
	}
	e, err := decodeEvent(head.Kind, text)
	return Line{Seq: *head.Seq, At: *head.At, Cluster: head.In, Event: e}, err
}

// lineHeaderJSON returns the first three fields of a line as a JSON object, or nil if the line has fewer
// than three commas.
func lineHeaderJSON(text []byte) []byte {
	parts := bytes.SplitN(text, []byte(","), 4)
	if len(parts) < 4 {
		return nil
	}
	return slices.Concat(text[:len(text)-len(parts[3])-1], []byte("}"))
}

func decode[E Event](text []byte) (Event, error) {
	var e E
	if err := unmarshalJSON(text, &e); err != nil {
		return nil, err
	}
	return e, nil
}

func unmarshalJSON(text []byte, target any) error {
	err := json.Unmarshal(text, target)
	if err == nil || errors.Is(err, ErrInvalidValue) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrSyntax, err)
}
