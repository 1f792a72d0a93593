package history

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
)

// MaxLineBytes is the maximum line length. It is large enough for a full log entry.
const MaxLineBytes = 32 << 20

// Writer writes lines as text. It does not buffer, so pass it a bufio.Writer. It is not safe for
// concurrent use; a SequencingRecorder serializes its calls.
type Writer struct {
	out      io.Writer
	lineBuf  bytes.Buffer
	encoder  *json.Encoder
	eventBuf bytes.Buffer
}

var _ Sink = (*Writer)(nil)

// NewWriter returns a Writer that writes to out.
func NewWriter(out io.Writer) *Writer {
	w := &Writer{out: out}
	w.encoder = json.NewEncoder(&w.eventBuf)
	w.encoder.SetEscapeHTML(false)
	return w
}

// WriteLine implements Sink. Errors wrap ErrInvalidValue or ErrLineTooLong, or come from the underlying writer.
func (w *Writer) WriteLine(l Line) error {
	w.eventBuf.Reset()
	if err := w.encoder.Encode(l.Event); err != nil {
		return fmt.Errorf("%w: line %d: %w", ErrInvalidValue, l.Seq, err)
	}
	kind, err := l.Kind().MarshalText()
	if err != nil {
		return fmt.Errorf("line %d: %w", l.Seq, err)
	}
	w.lineBuf.Reset()
	w.lineBuf.WriteString(`{"seq":`)
	w.lineBuf.Write(strconv.AppendUint(w.lineBuf.AvailableBuffer(), l.Seq, 10))
	w.lineBuf.WriteString(`,"at":`)
	w.lineBuf.Write(strconv.AppendInt(w.lineBuf.AvailableBuffer(), int64(l.At), 10))
	w.lineBuf.WriteString(`,"kind":"`)
	w.lineBuf.Write(kind)
	w.lineBuf.WriteByte('"')
	if l.Cluster != "" {
		name, _ := json.Marshal(l.Cluster) // marshaling a string cannot fail
		w.lineBuf.WriteString(`,"in":`)
		w.lineBuf.Write(name)
	}
	body := w.eventBuf.Bytes() // {...}\n
	if len(body) > len("{}\n") {
		w.lineBuf.WriteByte(',')
	}
	w.lineBuf.Write(body[1:])
	if w.lineBuf.Len() > MaxLineBytes {
		return fmt.Errorf("%w: line %d has %d bytes", ErrLineTooLong, l.Seq, w.lineBuf.Len())
	}
	_, err = w.out.Write(w.lineBuf.Bytes())
	return err
}
