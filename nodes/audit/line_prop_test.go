package audit

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// generateRecord generates a record by reflection, so that new fields are covered automatically.
func generateRecord(t *rapid.T) *Record {
	at := time.UnixMilli(rapid.Int64Range(0, 2000).Draw(t, "time")).UTC()
	r := &Record{Time: at}
	texts := rapid.OneOf(rapid.String(),
		rapid.SampledFrom([]string{"/a/b", "/a/c", "/d/b", "gap", "broken", `","actor":"x`, `\`, "<\x7f", "\xff"}))
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Record]()) {
		switch v := reflect.ValueOf(r).Elem().FieldByIndex(f.Index); {
		case f.Anonymous || rapid.IntRange(0, 2).Draw(t, "set") != 1:
		case v.Kind() == reflect.String:
			v.SetString(texts.Draw(t, f.Name))
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		case v.CanUint():
			v.SetUint(rapid.Uint64().Draw(t, f.Name))
		case v.CanInt():
			v.SetInt(rapid.Int64().Draw(t, f.Name))
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(f.Type.Elem()))
		default:
			v.Set(reflect.ValueOf(at))
		}
	}
	return r
}

func TestProp_LineCodecMatchesReference(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s LineScanner
		var encoder Encoder
		keys := map[string]bool{}
		for range 10 {
			r := generateRecord(t)
			require.Equal(t, string(appendJSONLine([]byte("before"), r)), string(encoder.AppendLine([]byte("before"), r)))
			whole := AppendLine(nil, r)
			for _, line := range [][]byte{whole[:rapid.IntRange(0, len(whole)).Draw(t, "torn")], whole} {
				var first LineScanner
				first.Scan(line)
				s.Scan(line)
				s.IndexKeys(func(key []byte) { keys[string(key)] = true })
				first.IndexKeys(func(key []byte) { require.True(t, keys[string(key)], "%q", key) })
				for key, got := range map[string][]byte{"action": s.action, "path": s.path, "principal": s.principal, "actor": s.actor} {
					require.Equal(t, jsonField(line, `"`+key+`":"`), got, key)
				}
				account, gap := ParseQuotaAccount(line)
				require.Equal(t, account, s.QuotaAccount)
				require.Equal(t, gap, s.IsGap)
			}
			require.Equal(t, r.Time, s.Time)
		}
	})
}
