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
	// These fields cache parts of the previous line. The encoded timestamp is in when, and the encoded
	// principal, host and client are in who.
	at                      time.Time
	principal, host, client string
	when, who               lineBuffer
}

// AppendLine is like the package-level AppendLine. It produces the same bytes as encode but avoids
// reflection, because every node writes two lines per acquire/release cycle.
func (s *Encoder) AppendLine(dst []byte, r *Record) []byte {
	if r.LostRecords != 0 || r.GapAction != "" || r.GapAfter != nil || !r.GapSince.IsZero() {
		return encode(dst, r)
	}
	if s.when == nil || r.Time != s.at { // avoid Equal, because the time zone affects the encoding
		s.at, s.when = r.Time, r.Time.AppendFormat(append(s.when[:0], `{"time":"`...), time.RFC3339Nano)
	}
	if r.Principal != s.principal || r.Host != s.host || r.Client != s.client {
		s.principal = r.Principal
		s.host = r.Host
		s.client = r.Client
		s.who = s.who[:0].anyText(`,"principal":`, r.Principal).anyText(`,"host":`, r.Host).anyText(`,"client":`, r.Client)
	}
	l := lineBuffer(append(dst, s.when...)).text(`","action":`, string(r.Action)).anyText(`,"path":`, r.Path)
	l = append(l, s.who...)
	if r.Session != 0 {
		l = l.number(`,"session":`, r.Session)
	}
	if r.Lease {
		l = append(l, `,"lease":true`...)
	}
	l = l.anyText(`,"mode":`, r.Mode).anyToken(`,"token":"`, r.Token).anyToken(`,"previous_token":"`, r.PreviousToken)
	l = l.anyText(`,"link":`, r.Link)
	if r.HeldMS != 0 {
		l = strconv.AppendInt(append(l, `,"held_ms":`...), r.HeldMS, 10)
	}
	l = l.anyText(`,"actor":`, r.Actor).anyText(`,"actor_client":`, r.ActorClient).anyText(`,"reason":`,
		r.Reason).anyText(`,"relay_node":`, r.RelayNode)
	l = l.anyText(`,"address":`, r.Address).anyText(`,"credential":`, r.Credential)
	l = l.number(`,"epoch":`, r.Epoch).number(`,"index":`, r.Index).number(`,"ordinal":`, uint64(r.Ordinal)).anyText(`,"node":`, r.Node)
	return append(l, "}\n"...)
}

// lineBuffer builds a JSON line field by field. Methods prefixed with "any" omit empty values.
type lineBuffer []byte

func (l lineBuffer) number(key string, n uint64) lineBuffer {
	return strconv.AppendUint(append(l, key...), n, 10)
}

func (l lineBuffer) anyToken(key string, token uint64) lineBuffer {
	if token == 0 {
		return l
	}
	return append(l.number(key, token), '"')
}

func (l lineBuffer) text(key, text string) lineBuffer {
	l = append(l, key...)
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			l = encode(l, text)
			return l[:len(l)-1] // strip the newline
		}
	}
	return append(append(append(l, '"'), text...), '"')
}

func (l lineBuffer) anyText(key, text string) lineBuffer {
	if text == "" {
		return l
	}
	return l.text(key, text)
}
