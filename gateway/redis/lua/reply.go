package lua

// ReplyKind is the type of a Reply.
type ReplyKind uint8

// Scripts see the reply types of RESP2. Each comment names the field of Reply that holds the value.
const (
	KindNull    ReplyKind = iota // no field
	KindInteger                  // Int
	KindBulk                     // Text: any bytes
	KindStatus                   // Text: one line
	KindError                    // Text: one line that begins with the code, like "ERR syntax error"
	KindArray                    // Items
)

// ErrorClass is a category of errors that the Host defines. Scripts cannot read or set it.
type ErrorClass uint8

// A Reply is the result of a command or a script.
type Reply struct {
	Kind ReplyKind
	// ErrorClass is chosen by the Host for its error replies, and is preserved if a script raises or
	// returns them. It is 0 for a script's own errors.
	ErrorClass ErrorClass
	Int        int64
	Text       string
	Items      []Reply
}

func (m *vm) replyToValue(r Reply) value {
	m.chargeMemory(len(r.Text))
	switch r.Kind {
	case KindInteger:
		return numberValue(float64(r.Int))
	case KindBulk:
		return stringValue(r.Text)
	case KindStatus:
		return m.newSingleFieldTable("ok", r.Text)
	case KindError:
		v := m.newSingleFieldTable("err", r.Text)
		v.obj.errorClass = r.ErrorClass
		return v
	case KindArray:
		t := m.newObject("table")
		for i, item := range r.Items {
			t.set(m, intValue(i+1), m.replyToValue(item))
		}
		return value{obj: t}
	case KindNull:
	}
	return boolValue(false)
}

func (m *vm) newSingleFieldTable(field, s string) value {
	t := m.newObject("table")
	m.chargeMemory(bytesPerValue)
	t.appendEntry(stringValue(field), stringValue(s))
	return value{obj: t}
}

// valueToReply converts a script's result. It charges for every occurrence of a string or table,
// because each is written to the client.
func (m *vm) valueToReply(v value, depth int) Reply {
	m.chargeMemory(len(v.str))
	switch {
	case v.isNumber():
		return Reply{Kind: KindInteger, Int: truncateToInt64(v.num)}
	case v.isString():
		return Reply{Kind: KindBulk, Text: v.str}
	case v.obj == trueTag:
		return Reply{Kind: KindInteger, Int: 1}
	case v.isTable():
		return m.tableToReply(v.obj, depth)
	}
	return Reply{}
}

func (m *vm) tableToReply(t *heapObject, depth int) Reply {
	if depth > maxReplyDepth {
		abortOnLimit("returns tables more than %d deep", maxReplyDepth)
	}
	if v := t.get(m, stringValue("err")); v.isString() {
		r := m.singleLineReply(KindError, v.str)
		r.ErrorClass = t.errorClass
		return r
	}
	if v := t.get(m, stringValue("ok")); v.isString() {
		return m.singleLineReply(KindStatus, v.str)
	}
	if t.get(m, stringValue("double")).isNumber() || t.get(m, stringValue("big_number")).isString() ||
		t.get(m, stringValue("map")).isTable() || t.get(m, stringValue("set")).isTable() || t.get(m, stringValue("verbatim_string")).isTable() {
		m.throwUnsupported("RESP3 types")
	}
	count := 0
	for !t.get(m, intValue(count+1)).isNil() {
		count++
	}
	m.chargeMemory(count * bytesPerValue)
	items := make([]Reply, count)
	for i := range items {
		items[i] = m.valueToReply(t.get(m, intValue(i+1)), depth+1)
	}
	return Reply{Kind: KindArray, Items: items}
}

func (m *vm) singleLineReply(kind ReplyKind, s string) Reply {
	m.chargeMemory(2 * len(s))
	return Reply{Kind: kind, Text: toSingleLine(s)}
}
