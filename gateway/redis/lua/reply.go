package lua

// Kind is the type of a Reply.
type Kind uint8

// Scripts see the reply types of RESP2. Each comment names the field of Reply that holds the value.
const (
	Null    Kind = iota // no field
	Integer             // Int
	Bulk                // Text: any bytes
	Status              // Text: one line
	Error               // Text: one line that begins with the code, like "ERR syntax error"
	Array               // Items
)

// ErrorClass is a category of errors that the Host defines. Scripts cannot read or set it.
type ErrorClass uint8

// A Reply is the result of a command or a script.
type Reply struct {
	Kind Kind
	// ErrorClass is chosen by the Host for its error replies, and is preserved if a script raises or
	// returns them. It is 0 for a script's own errors.
	ErrorClass ErrorClass
	Int        int64
	Text       string
	Items      []Reply
}

func (m *machine) fromReply(r Reply) value {
	m.allocate(len(r.Text))
	switch r.Kind {
	case Integer:
		return number(float64(r.Int))
	case Bulk:
		return text(r.Text)
	case Status:
		return m.wrap("ok", r.Text)
	case Error:
		v := m.wrap("err", r.Text)
		v.obj.errorClass = r.ErrorClass
		return v
	case Array:
		t := m.newObject("table")
		for i, item := range r.Items {
			t.set(m, integer(i+1), m.fromReply(item))
		}
		return value{obj: t}
	case Null:
	}
	return boolean(false)
}

// wrap returns a table with one field.
func (m *machine) wrap(field, s string) value {
	t := m.newObject("table")
	m.allocate(valueBytes)
	t.add(text(field), text(s))
	return value{obj: t}
}

// toReply converts a script's result. It charges for every occurrence of a string or table, because each is written to the client.
func (m *machine) toReply(v value, depth int) Reply {
	m.allocate(len(v.str))
	switch {
	case v.isNumber():
		return Reply{Kind: Integer, Int: truncate(v.num)}
	case v.isString():
		return Reply{Kind: Bulk, Text: v.str}
	case v.obj == trueTag:
		return Reply{Kind: Integer, Int: 1}
	case v.isTable():
		return m.tableReply(v.obj, depth)
	}
	return Reply{}
}

func (m *machine) tableReply(t *object, depth int) Reply {
	if depth > maxReplyDepth {
		exceed("returns tables more than %d deep", maxReplyDepth)
	}
	if v := t.get(m, text("err")); v.isString() {
		r := m.lineReply(Error, v.str)
		r.ErrorClass = t.errorClass
		return r
	}
	if v := t.get(m, text("ok")); v.isString() {
		return m.lineReply(Status, v.str)
	}
	if t.get(m, text("double")).isNumber() || t.get(m, text("big_number")).isString() ||
		t.get(m, text("map")).isTable() || t.get(m, text("set")).isTable() || t.get(m, text("verbatim_string")).isTable() {
		m.failUnsupported("RESP3 types")
	}
	count := 0
	for !t.get(m, integer(count+1)).isNil() {
		count++
	}
	m.allocate(count * valueBytes)
	items := make([]Reply, count)
	for i := range items {
		items[i] = m.toReply(t.get(m, integer(i+1)), depth+1)
	}
	return Reply{Kind: Array, Items: items}
}

func (m *machine) lineReply(kind Kind, s string) Reply {
	m.allocate(2 * len(s))
	return Reply{Kind: kind, Text: oneLine(s)}
}
