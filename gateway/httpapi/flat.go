package httpapi

import (
	"bytes"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// The usual messages of leases are flat objects of numbers and of text without escapes. This file reads and writes those without
// reflection, and leaves all others to protojson. FuzzFlat compares the two.

// readFlat reports whether it has decoded a request. Otherwise it may have set some fields.
func readFlat(data []byte, request proto.Message) bool {
	switch m := request.(type) {
	case *lockstepv1.LeaseServiceAcquireRequest:
		return readFields(data, field{"path", &m.Path}, field{"ttlMs", &m.TtlMs}, field{"waitMs", &m.WaitMs}, field{"secret", &m.Secret},
			field{"label", &m.Label})
	case *lockstepv1.LeaseServiceExtendRequest:
		return readFields(data, field{"secret", &m.Secret}, field{"ttlMs", &m.TtlMs}, field{"path", &m.Path}, field{"token", &m.Token})
	case *lockstepv1.LeaseServiceReleaseRequest:
		return readFields(data, field{"secret", &m.Secret}, field{"path", &m.Path}, field{"token", &m.Token})
	}
	return false
}

type field struct {
	name string
	into any
}

func readFields(data []byte, fields ...field) bool {
	data, opens := bytes.CutPrefix(data, []byte("{"))
	data, closes := bytes.CutSuffix(data, []byte("}"))
	for pair := range bytes.SplitSeq(data, []byte(",")) { // a comma in a text leaves halves that are not quoted
		name, value, _ := bytes.Cut(pair, []byte(":"))
		name, quoted := unquote(name)
		i := slices.IndexFunc(fields, func(f field) bool { return f.name == string(name) })
		if !quoted || i < 0 || !fields[i].set(unquote(value)) {
			return false
		}
		fields[i].into = nil // it must not come twice
	}
	return opens && closes
}

func unquote(data []byte) (text []byte, quoted bool) {
	data = bytes.Trim(data, " ")
	if last := len(data) - 1; last > 0 && data[0] == '"' && data[last] == '"' {
		return data[1:last], true
	}
	return data, false
}

func (f field) set(value []byte, quoted bool) bool {
	if text, is := f.into.(*string); is {
		*text = string(value)
		return quoted && plain(*text)
	}
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil || !bytes.Equal(value, strconv.AppendInt(make([]byte, 0, 20), n, 10)) {
		return false
	}
	switch into := f.into.(type) {
	case *int32:
		*into = int32(n)
		return int64(*into) == n
	case **uint32:
		*into = new(uint32(n))
		return int64(**into) == n
	case *uint64:
		*into = uint64(n)
		return n >= 0
	}
	return false
}

// plain reports whether JSON has a text as it is.
func plain(text string) bool {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}

// appendFlat returns nil unless it has encoded a response.
func appendFlat(dst []byte, response proto.Message) []byte {
	if _, empty := response.(*lockstepv1.LeaseServiceReleaseResponse); empty {
		return append(dst, "{}"...)
	}
	m, is := response.(*lockstepv1.LeaseServiceAcquireResponse)
	if !is || m.ValidForMs == nil || len(m.GetAnd()) > 0 || !plain(m.GetSecret()) || !plain(m.GetPath()) {
		return nil
	}
	dst = append(append(slices.Grow(dst, 192), `{"secret":"`...), m.GetSecret()...)
	dst = append(append(dst, `","path":"`...), m.GetPath()...)
	dst = strconv.AppendUint(append(dst, `","token":"`...), m.GetToken(), 10)
	dst = strconv.AppendUint(append(dst, `","floor":"`...), m.GetFloor(), 10)
	dst = strconv.AppendUint(append(dst, `","validForMs":`...), uint64(m.GetValidForMs()), 10)
	dst = strconv.AppendUint(append(dst, `,"waitedMs":`...), uint64(m.GetWaitedMs()), 10)
	dst = strconv.AppendUint(append(dst, `,"lease":"`...), m.GetLease(), 10)
	return append(dst, `"}`...)
}
