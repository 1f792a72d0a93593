package acledit

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"lockstep/client/admin"
)

func TestParseACLFile(t *testing.T) {
	got, version, err := ParseFile([]byte("version: 3\nrules:\n- {principal: a, path: /a, permissions: 'acquire,value'}\nquotas:\n" +
		"- {principal: '*', locks: 5, priority_below: 1}\nrevoked:\n- {principal: b, before: 2026-01-31T12:00:00Z}\noperator: true\n"))
	require.NoError(t, err)
	assert.EqualValues(t, 3, version)
	assert.Equal(t, admin.AccessRule{Principal: "a", Path: "/a", Permissions: admin.PermissionAcquire | admin.PermissionValue}, got.Rules[0])
	assert.Equal(t, admin.Quota{Principal: "*", Locks: 5, PriorityBelow: 1}, got.Quotas[0])
	assert.Equal(t, 2026, got.Revoked[0].IssuedBefore.Year())
	for text, want := range map[string]string{
		"":                                     "is empty",
		"rules:\n- {principal: a, path: /a}\n": `grants no permissions to "a"`,
		"rules:\n- {principal: a, path: /a, permissions: write}\n":  `unknown permission "write"`,
		"rules:\n- {principal: a, path: /a, permissions: [read]}\n": `line 2: permissions must be one string`,
		"rulez: []\n": "rulez",
		"rules: [\n":  "the ACL file is not valid YAML",
	} {
		_, _, err := ParseFile([]byte(text))
		require.ErrorIs(t, err, ErrInvalidFile, text)
		assert.ErrorContains(t, err, want)
	}
}

func TestACLFileSpellingsAreEquivalent(t *testing.T) {
	const text = `rules:
  - principal: 007
    path: /é
    permissions: admin
quotas:
  - principal: 007
    locks: 10
version: 10
`
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	want := admin.ACL{
		Rules:  []admin.AccessRule{{Principal: "007", Path: "/é", Permissions: admin.PermissionAdmin}},
		Quotas: []admin.Quota{{Principal: "007", Locks: 10}},
	}
	for name, variant := range map[string]string{
		"plain":            text,
		"BOM and CRLF":     "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
		"UTF-16":           utf16,
		"document markers": "# ACL\n---\n" + text + "...\n",
		"leading zeros":    strings.ReplaceAll(text, ": 10", ": 010"),
		"underscores":      strings.ReplaceAll(text, ": 10", ": 1_0"),
		"quoted numbers":   strings.ReplaceAll(text, ": 10", `: "10"`),
		"explicit null":    strings.Replace(text, "locks: 10", "locks: 10\n    runs: null\n    namespace: null", 1) + "revoked:\n",
		"aliases": "rules: [{principal: &name 007, path: /é, permissions: admin}]\n" +
			"version: &n 010\nquotas: [{principal: *name, locks: *n}]",
		"merge key": strings.Replace(text, "locks: 10", "<<: {locks: 010}", 1),
	} {
		got, version, err := ParseFile([]byte(variant))
		require.NoError(t, err, name)
		assert.Equal(t, want, got, name)
		assert.EqualValues(t, 10, version, name)
	}
}

func TestEveryQuotaFieldIsDecimal(t *testing.T) {
	for field := range reflect.TypeFor[admin.Quota]().Fields() {
		if field.Type.Kind() == reflect.String {
			continue
		}
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		got, _, err := ParseFile([]byte("quotas: [{principal: a, " + key + ": 010}]"))
		require.NoError(t, err)
		assert.EqualValues(t, 10, reflect.ValueOf(got.Quotas[0]).FieldByIndex(field.Index).Uint(), key)
	}
}

func TestAmbiguousACLFilesAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"rules: []\n---\nquotas: [{principal: a, locks: 1}]\n": "more than one document",
		"quotas: [{principal: a, locks: 1}]\nquotas: []\n":     `"quotas" already defined`,
		"---\n":                             "is empty",
		"# rules:\n":                        "is empty",
		"quotas:\n- principal: a\n  locks:": "line 3: locks must be a whole number",
		"quotas:\n- principal: a\n  locks: 1.000\n":                   "line 3: locks must be a whole number",
		"quotas:\n- principal: a\n  locks: 1,000\n":                   "line 3: locks must be a whole number",
		"quotas:\n- {principal: a, locks: 4294967296}\n":              "4294967296",
		"quotas:\n- {principal: a, locks: 1}\n- ":                     "line 3: the list entry is empty",
		"rules:\n- {principal: a, path: /a, permissions: 16}\n":       `unknown permission "16"`,
		"rules:\n- {principal: *lead, path: /a, permissions: read}\n": "lead",
	} {
		_, _, err := ParseFile([]byte(text))
		assert.ErrorIs(t, err, ErrInvalidFile, text)
		assert.ErrorContains(t, err, want, text)
	}
}

func TestACLFileOverEntryLimitIsRejected(t *testing.T) {
	for key, entry := range map[string]string{"rules": "path: /a, permissions: read", "quotas": "locks: 1"} {
		var text strings.Builder
		text.WriteString(key + ":\n")
		for i := range 1024 {
			fmt.Fprintf(&text, "- {principal: p%d, %s}\n", i, entry)
		}
		_, _, err := ParseFile([]byte(text.String()))
		require.NoError(t, err)
		_, _, err = ParseFile(fmt.Appendf(nil, "%s- {principal: last, %s}\n", &text, entry))
		require.ErrorIs(t, err, ErrInvalidFile)
		assert.ErrorContains(t, err, key+" (1025, maximum 1024)")
	}
}

func TestJSONACLFileMayEscapeSurrogatePairs(t *testing.T) {
	for text, want := range map[string]string{
		`{"rules": [{"principal": "a", "path": "/\ud83d\udd12\uD83D\uDD12", "permissions": "read"}]}`: "/🔒🔒",
		`{"rules": [{"principal": "a", "path": "/\\\ud83d\udd12", "permissions": "read"}]}`:           `/\🔒`,
		`{"rules": [{"principal": "a", "path": "/\\ud83d\\udd12", "permissions": "read"}]}`:           `/\ud83d\udd12`,
		`rules: [{principal: a, path: '/\ud83d\udd12', permissions: read}]`:                           `/\ud83d\udd12`,
	} {
		got, _, err := ParseFile([]byte(text))
		require.NoError(t, err, text)
		assert.Equal(t, want, got.Rules[0].Path)
	}
	_, _, err := ParseFile([]byte(`{"rules": [{"principal": "a", "path": "/\\ud83d\udd12", "permissions": "read"}]}`))
	assert.ErrorIs(t, err, ErrInvalidFile, "a lone surrogate")
}

func TestRepeatedMistakeIsReportedOnce(t *testing.T) {
	_, _, err := ParseFile([]byte("rules:\n" + strings.Repeat("- {principle: a}\n", 1000)))
	require.ErrorContains(t, err, "line 2: field principle")
	assert.Less(t, len(err.Error()), 200)
}

func TestOversizedCollectionsAreRejectedBeforeDecoding(t *testing.T) {
	_, _, err := ParseFile([]byte(strings.Repeat("key: 1\n", maxMappingKeys+1)))
	require.ErrorContains(t, err, "line 1: more than 64 keys")
	_, _, err = ParseFile([]byte("rules: [" + strings.Repeat("1,", maxListEntries+1) + "]"))
	assert.ErrorContains(t, err, "line 1: more than 81922 entries")
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("rules:\n- {principal: a, path: /a, permissions: read}\n"))
	f.Add([]byte("version: &n 010\nquotas: [&q {principal: a, locks: *n}, {<<: *q, principal: b}]\n"))
	f.Add([]byte(`{"rules": [{"principal": "a", "path": "/\ud83d\udd12", "permissions": "read"}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if acl, _, err := ParseFile(data); err == nil {
			for _, r := range acl.Rules {
				require.NotZero(t, r.Permissions)
			}
		}
	})
}
