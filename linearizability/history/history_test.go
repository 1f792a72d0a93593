package history

import (
	"bytes"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// sampleEvents returns one event of each kind with all fields set.
func sampleEvents(t testing.TB) []Event {
	t.Helper()
	zero := []Event{
		Header{},
		Call{},
		Return{},
		Request{},
		Response{},
		ValidityCheck{},
		ResourceWrite{},
		Session{},
		HeartbeatAck{},
		Watch{},
		Entry{},
		Applied{},
		Role{},
		Fault{},
		Process{},
		Phase{},
		ClockJump{},
		DiskSwap{},
		Participation{},
		Epoch{},
		Impairment{},
		Members{},
		LeaderTransfer{},
		DataLoss{},
	}
	require.Len(t, zero, len(kindNames)-1)
	all := make([]Event, len(zero))
	for i, e := range zero {
		require.Equal(t, Kind(i+1), e.Kind())
		v := reflect.New(reflect.TypeOf(e)).Elem()
		n := uint64(0)
		fillNonZero(t, v, &n)
		all[i] = v.Interface().(Event)
	}
	h := all[0].(Header)
	h.Version = FormatVersion
	all[0] = h
	return all
}

// fillNonZero sets every field to a non-zero value. It fails the test if it finds a pointer.
func fillNonZero(t testing.TB, v reflect.Value, n *uint64) {
	t.Helper()
	*n++
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fillNonZero(t, v.Field(i), n)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fillNonZero(t, v.Index(0), n)
		fillNonZero(t, v.Index(1), n)
	case reflect.String:
		switch v.Interface().(type) {
		case List[LockRequest]:
			v.SetString(string(filledList[LockRequest](t, n)))
			return
		case List[EnclosingOwner]:
			v.SetString(string(filledList[EnclosingOwner](t, n)))
			return
		case List[Grant]:
			v.SetString(string(filledList[Grant](t, n)))
			return
		case List[Link]:
			v.SetString(string(filledList[Link](t, n)))
			return
		case List[AccessRule]:
			v.SetString(string(filledList[AccessRule](t, n)))
			return
		case List[Quota]:
			v.SetString(string(filledList[Quota](t, n)))
			return
		case List[RevokedCertificate]:
			v.SetString(string(filledList[RevokedCertificate](t, n)))
			return
		case List[KeyChange]:
			v.SetString(string(filledList[KeyChange](t, n)))
			return
		case List[KeyState]:
			v.SetString(string(filledList[KeyState](t, n)))
			return
		case List[RedisReply]:
			v.SetString(string(filledList[RedisReply](t, n)))
			return
		case List[FollowMessage]:
			v.SetString(string(filledList[FollowMessage](t, n)))
			return
		case List[RedisStatement]: // the type is recursive
			v.SetString(string(ListOf(RedisStatement{Command: "EVAL", Script: []RedisStatement{{Command: "GET k", IfPrevious: true}}})))
			return
		case List[FederatedCluster]:
			v.SetString(string(filledList[FederatedCluster](t, n)))
			return
		case List[Route]:
			v.SetString(string(filledList[Route](t, n)))
			return
		case List[CopiedValue]:
			v.SetString(string(filledList[CopiedValue](t, n)))
			return
		case List[string]:
			v.SetString(string(filledList[string](t, n)))
			return
		case List[RateLimit]:
			v.SetString(string(filledList[RateLimit](t, n)))
			return
		case List[TokenAndFloor]:
			v.SetString(string(filledList[TokenAndFloor](t, n)))
			return
		}
		v.SetString("/a\"<&>\u2028" + strings.Repeat("b", int(*n%5)))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8: // enums
		v.SetUint(2)
	case reflect.Uint32:
		v.SetUint(1<<32 - 1 - *n)
	case reflect.Uint64:
		v.SetUint(1<<64 - 1 - *n)
	case reflect.Int, reflect.Int64:
		v.SetInt(1<<62 + int64(*n))
	case reflect.Float64:
		v.SetFloat(1.5)
	default:
		t.Fatalf("a field of kind %v: events hold none", v.Kind())
	}
}

func filledList[T any](t testing.TB, n *uint64) List[T] {
	t.Helper()
	var items [2]T
	fillNonZero(t, reflect.ValueOf(&items[0]).Elem(), n)
	fillNonZero(t, reflect.ValueOf(&items[1]).Elem(), n)
	l := ListOf(items[:]...)
	require.Equal(t, items[:], l.Items())
	return l
}

func encodeLines(t testing.TB, lines ...Line) []byte {
	t.Helper()
	var out bytes.Buffer
	w := NewWriter(&out)
	for _, l := range lines {
		require.NoError(t, w.WriteLine(l))
	}
	return out.Bytes()
}

func TestReadWriteRoundTrip(t *testing.T) {
	var log Log
	now := time.Duration(0)
	r := NewSequencingRecorder(func() time.Duration { now += 7; return now }, &log)
	for _, e := range sampleEvents(t) {
		r.Record(e)
	}
	ClusterRecorder{"a", r}.Record(ClusterEvent{"b", DataLoss{}})
	require.Equal(t, "b", log.Lines[len(log.Lines)-1].Cluster)
	require.NoError(t, r.Err())
	text := encodeLines(t, log.Lines...)
	require.Equal(t, len(log.Lines), bytes.Count(text, []byte("\n")))

	decoded, err := ReadAll(bytes.NewReader(text))
	require.NoError(t, err)
	require.Equal(t, log.Lines, decoded.Lines)
	require.Equal(t, string(text), string(encodeLines(t, decoded.Lines...)))
	require.Equal(t, FormatVersion, decoded.Header().Version)
}

func TestLineEncodesAsFlatJSONObject(t *testing.T) {
	text := encodeLines(t, Line{Seq: 3, At: 5, Event: ResourceWrite{Client: "c1", Path: "/a", Token: 1 << 60, Floor: 7, Accepted: true}})
	require.Equal(t,
		`{"seq":3,"at":5,"kind":"resource-write","client":"c1","path":"/a","token":"1152921504606846976","floor":"7",`+
			`"grant_valid":false,"accepted":true}`+"\n",
		string(text))
}

func TestParseLineAcceptsAnyKeyOrder(t *testing.T) {
	for _, text := range []string{
		`{"seq":3,"at":5,"kind":"role","node":"a,b","term":2}`,
		`{"node":"a,b","seq":3,"at":5,"kind":"role","term":2}`,
		`{"seq":3,"at":5,"node":"a,b","kind":"role","term":2}`,
		`{"seq":3,"at":5,"term":2,"kind":"role","node":"a,b"}`,
		`{"seq":3,"term":2,"kind":"role","at":5,"node":"a,b"}`,
		`{"term":2,"at":5,"kind":"role","seq":3,"node":"a,b"}`,
	} {
		l, err := ParseLine([]byte(text))
		require.NoError(t, err, text)
		require.Equal(t, Line{Seq: 3, At: 5, Event: Role{Node: "a,b", Term: 2}}, l, text)
	}
}

func TestEnumNamesRoundTrip(t *testing.T) {
	for _, n := range []enumNames{
		kindNames, phaseNameNames, operationNames, outcomeNames, modeNames, sessionStateNames, heartbeatKindNames, commandKindNames,
		resultKindNames, cancelOutcomeNames, reasonNames, codeNames, changeKindNames, endReasonNames, watchStepNames,
		faultEdgeNames, processTransitionNames,
	} {
		namedCount := 0
		for i := range 256 {
			text, err := n.marshal(uint8(i))
			if err != nil {
				require.ErrorIs(t, err, ErrInvalidValue)
				require.Contains(t, n.format(uint8(i)), "unknown")
				continue
			}
			var decoded uint8
			require.NoError(t, n.unmarshal(&decoded, text))
			require.Equal(t, uint8(i), decoded, "%q", text)
			if len(text) > 0 {
				namedCount++
				require.Equal(t, string(text), n.format(uint8(i)))
			}
		}
		require.Greater(t, namedCount, 1)
	}
	var p Position
	text, err := Position{Index: 1 << 63, Ordinal: 9}.MarshalText()
	require.NoError(t, err)
	require.NoError(t, p.UnmarshalText(text))
	require.Equal(t, Position{Index: 1 << 63, Ordinal: 9}, p)
	require.Equal(t, -1, Position{Index: 4, Ordinal: 9}.Compare(Position{Index: 5}))
	require.Equal(t, 1, Position{Index: 5, Ordinal: 2}.Compare(Position{Index: 5, Ordinal: 1}))
}

func TestCorruptionIsReported(t *testing.T) {
	header := `{"seq":1,"at":0,"kind":"header","version":2,"seed":"4","target":"sim","max_drift_percent":1,"tick_ns":0}` + "\n"
	cases := map[string]struct {
		text string
		line int
		err  error
	}{
		"not an object":         {header + "x\n", 2, ErrSyntax},
		"half a line":           {header + `{"seq":2,"at":1,"kind":"ph`, 2, ErrSyntax},
		"a damaged end":         {header + `{"seq":2,"at":1,"kind":"phase","na`, 2, ErrSyntax},
		"an empty line":         {header + "\n", 2, ErrSyntax},
		"no kind":               {header + `{"seq":2,"at":1}`, 2, ErrSyntax},
		"no seq":                {header + `{"at":1,"kind":"phase"}`, 2, ErrSyntax},
		"a time below zero":     {header + `{"seq":2,"at":-1,"kind":"phase"}`, 2, ErrSyntax},
		"a field of wrong type": {header + `{"seq":2,"at":1,"kind":"role","term":"x"}`, 2, ErrSyntax},
		"an unknown kind":       {header + `{"seq":2,"at":1,"kind":"phrase"}`, 2, ErrInvalidValue},
		"an unknown word":       {header + `{"seq":2,"at":1,"kind":"phase","name":"dawn"}`, 2, ErrInvalidValue},
		"no position":           {header + `{"seq":2,"at":1,"kind":"watch","after_position":"7"}`, 2, ErrInvalidValue},
		"a gap":                 {header + `{"seq":3,"at":1,"kind":"phase"}`, 2, ErrOutOfOrder},
		"a line twice":          {header + header, 2, ErrOutOfOrder},
		"two headers":           {header + strings.Replace(header, `"seq":1`, `"seq":2`, 1), 2, ErrOutOfOrder},
		"no header":             {`{"seq":1,"at":0,"kind":"phase"}`, 1, ErrOutOfOrder},
		"a later version":       {strings.Replace(header, `"version":2`, `"version":3`, 1), 1, ErrUnknownVersion},
		"an earlier version":    {strings.Replace(header, `"version":2`, `"version":1`, 1), 1, ErrUnknownVersion},
		"time running backwards": {
			strings.Replace(header, `"at":0`, `"at":9`, 1) + `{"seq":2,"at":1,"kind":"phase"}`, 2, ErrOutOfOrder,
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			_, err := ReadAll(strings.NewReader(c.text))
			var corrupt *CorruptLineError
			require.ErrorAs(t, err, &corrupt)
			require.ErrorIs(t, err, c.err)
			require.Equal(t, c.line, corrupt.Line)
		})
	}
	log, err := ReadAll(strings.NewReader(strings.TrimSuffix(header, "\n")))
	require.NoError(t, err, "the last newline may be missing")
	require.Equal(t, uint64(4), log.Header().Seed)
	log, err = ReadAll(strings.NewReader(""))
	require.NoError(t, err)
	require.Empty(t, log.Lines)
	require.Zero(t, log.Header())
}

func TestLineLengthIsLimited(t *testing.T) {
	long := Line{Seq: 1, Event: Process{Name: strings.Repeat("x", MaxLineBytes)}}
	require.ErrorIs(t, NewWriter(io.Discard).WriteLine(long), ErrLineTooLong)
	_, err := NewReader(io.MultiReader(strings.NewReader(`{"seq":1`), endlessReader{})).Next()
	require.ErrorIs(t, err, ErrLineTooLong)
}

type endlessReader struct{}

func (endlessReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = ' '
	}
	return len(p), nil
}

func TestWriterRejectsUnknownEnums(t *testing.T) {
	err := NewWriter(io.Discard).WriteLine(Line{Seq: 1, Event: Phase{Name: 99}})
	require.ErrorIs(t, err, ErrInvalidValue)
}

func TestRecordingIsMonotonicAndStopsOnSinkError(t *testing.T) {
	times := []time.Duration{5, 3, 8, 9}
	var log Log
	full := &failingSink{writesUntilError: 3}
	r := NewSequencingRecorder(func() time.Duration { now := times[0]; times = times[1:]; return now }, &log, full)
	for range 4 {
		r.Record(Phase{Name: PhaseSafety})
	}
	require.ErrorIs(t, r.Err(), io.ErrShortWrite)
	require.Equal(t, uint64(3), r.Len())
	require.Len(t, log.Lines, 3)
	require.Equal(t, []time.Duration{5, 5, 8}, []time.Duration{log.Lines[0].At, log.Lines[1].At, log.Lines[2].At})
}

type failingSink struct{ writesUntilError int }

func (f *failingSink) WriteLine(Line) error {
	f.writesUntilError--
	if f.writesUntilError == 0 {
		return io.ErrShortWrite
	}
	return nil
}

func FuzzReader(f *testing.F) {
	var lines []Line
	for i, e := range sampleEvents(f) {
		lines = append(lines, Line{Seq: uint64(i) + 1, At: time.Duration(i), Event: e})
		text := encodeLines(f, Line{Seq: 1, Event: lines[0].Event}, Line{Seq: 2, At: 3, Event: e})
		f.Add(text)
		f.Add(text[:len(text)/2])
	}
	f.Add(encodeLines(f, lines...))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := NewReader(bytes.NewReader(data))
		var read []Line
		for {
			l, err := r.Next()
			if err != nil {
				break
			}
			require.Equal(t, uint64(len(read))+1, l.Seq)
			read = append(read, l)
		}
		// Any lines that parse must survive a round trip.
		text := encodeLines(t, read...)
		decoded, err := ReadAll(bytes.NewReader(text))
		require.NoError(t, err)
		require.Equal(t, string(text), string(encodeLines(t, decoded.Lines...)))
	})
}

func BenchmarkWriter(b *testing.B) {
	l := Line{Seq: 1, Event: Call{
		Op: 4, Client: "c1", Worker: "c1/w2", Operation: OpAcquire, Session: 3, Owner: 9, Path: "/a/b", Mode: Shared, Wait: time.Second,
	}}
	w := NewWriter(io.Discard)
	for b.Loop() {
		_ = w.WriteLine(l)
	}
}
