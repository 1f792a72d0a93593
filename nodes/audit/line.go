package audit

import (
	"strconv"
	"time"
)

// AppendLine appends the record as one line of JSON, with all terminal control characters escaped.
func AppendLine(dst []byte, r *Record) []byte { return new(Encoder).AppendLine(dst, r) }

// Encoder encodes records as JSON lines, caching fields that repeat from one line to the next. The
// zero value is ready to use.
type Encoder struct {
	// These fields cache parts of the previous line. encodedClient holds the principal, host and
	// client.
	cachedTime                                time.Time
	cachedPrincipal, cachedHost, cachedClient string
	encodedTime, encodedClient                lineBuffer
}

// AppendLine is like the package-level AppendLine. It produces the same bytes as encode but avoids
// reflection, because every node writes two lines per acquire/release cycle.
func (e *Encoder) AppendLine(dst []byte, r *Record) []byte {
	if r.LostRecords != 0 || r.GapAction != "" || r.GapAfterPosition != nil || !r.GapStartTime.IsZero() {
		return appendJSONLine(dst, r)
	}
	if e.encodedTime == nil || r.Time != e.cachedTime { // avoid Equal, because the time zone affects the encoding
		e.cachedTime, e.encodedTime = r.Time, r.Time.AppendFormat(append(e.encodedTime[:0], `{"time":"`...), time.RFC3339Nano)
	}
	if r.Principal != e.cachedPrincipal || r.Host != e.cachedHost || r.Client != e.cachedClient {
		e.cachedPrincipal = r.Principal
		e.cachedHost = r.Host
		e.cachedClient = r.Client
		e.encodedClient = e.encodedClient[:0].appendOptionalString(`,"principal":`, r.Principal).appendOptionalString(`,"host":`,
			r.Host).appendOptionalString(`,"client":`, r.Client)
	}
	l := lineBuffer(append(dst, e.encodedTime...)).appendString(`","action":`, string(r.Action)).appendOptionalString(`,"path":`, r.Path)
	l = append(l, e.encodedClient...)
	if r.Session != 0 {
		l = l.appendUint(`,"session":`, r.Session)
	}
	if r.IsLease {
		l = append(l, `,"lease":true`...)
	}
	l = l.appendOptionalString(`,"mode":`, r.Mode).appendOptionalToken(`,"token":"`,
		r.Token).appendOptionalToken(`,"previous_token":"`, r.PreviousToken)
	l = l.appendOptionalString(`,"link":`, r.JobLink)
	if r.HeldMS != 0 {
		l = strconv.AppendInt(append(l, `,"held_ms":`...), r.HeldMS, 10)
	}
	l = l.appendOptionalString(`,"actor":`, r.Actor).appendOptionalString(`,"actor_client":`, r.ActorClient).appendOptionalString(`,"reason":`,
		r.Reason).appendOptionalString(`,"relay_node":`, r.RelayNode)
	l = l.appendOptionalString(`,"address":`, r.Address).appendOptionalString(`,"credential":`, r.Credential)
	l = l.appendUint(`,"epoch":`, r.Epoch).appendUint(`,"index":`, r.Index).appendUint(`,"ordinal":`,
		uint64(r.Ordinal)).appendOptionalString(`,"node":`, r.Node)
	return append(l, "}\n"...)
}

// lineBuffer builds a JSON line field by field. The optional methods omit empty values.
type lineBuffer []byte

func (l lineBuffer) appendUint(key string, n uint64) lineBuffer {
	return strconv.AppendUint(append(l, key...), n, 10)
}

func (l lineBuffer) appendOptionalToken(key string, token uint64) lineBuffer {
	if token == 0 {
		return l
	}
	return append(l.appendUint(key, token), '"')
}

func (l lineBuffer) appendString(key, text string) lineBuffer {
	l = append(l, key...)
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			l = appendJSONLine(l, text)
			return l[:len(l)-1] // strip the newline
		}
	}
	return append(append(append(l, '"'), text...), '"')
}

func (l lineBuffer) appendOptionalString(key, text string) lineBuffer {
	if text == "" {
		return l
	}
	return l.appendString(key, text)
}
