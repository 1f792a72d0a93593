package configfile

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWriteReplacesWholeFiles(t *testing.T) {
	name := filepath.Join(t.TempDir(), "f.yaml")
	for _, content := range []string{"a long first content\n", "b\n"} {
		require.NoError(t, WriteAtomic(name, []byte(content), 0o640))
		data, err := Read(name)
		require.NoError(t, err)
		assert.Equal(t, content, string(data))
	}
	info, err := os.Stat(name)
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o640), info.Mode().Perm())
	left, err := os.ReadDir(filepath.Dir(name))
	require.NoError(t, err)
	assert.Len(t, left, 1, "no temporary file stays")
}

func TestRejectsLargeFiles(t *testing.T) {
	name := filepath.Join(t.TempDir(), "f.yaml")
	require.NoError(t, os.WriteFile(name, bytes.Repeat([]byte("#"), maxFileBytes), 0o600))
	_, err := Read(name)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(name, bytes.Repeat([]byte("#"), maxFileBytes+1), 0o600))
	_, err = Read(name)
	require.ErrorContains(t, err, "larger than 1 MiB")
}

func TestDecodeText(t *testing.T) {
	text, err := DecodeText("f", []byte("\ufeffZürich"))
	require.NoError(t, err)
	assert.Equal(t, "Zürich", text)
	for _, data := range []string{"Z\xfcrich", "\xff\xfeZ\x00"} {
		_, err = DecodeText("f", []byte(data))
		require.ErrorContains(t, err, "f is not valid UTF-8")
	}
}

func TestParseYAMLDocument(t *testing.T) {
	root, err := ParseYAMLDocument("f", []byte("# nothing\n"))
	require.NoError(t, err)
	assert.Nil(t, root)
	root, err = ParseYAMLDocument("f", []byte("\na: b\n"))
	require.NoError(t, err)
	assert.Equal(t, 2, root.Content[0].Line)
}
