package configfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

const maxFileBytes = 1 << 20

// Open is like os.Open, but permission errors include the owner of the inaccessible file or directory.
func Open(name string) (*os.File, error) {
	file, err := os.Open(name)
	return file, annotatePermissionError(name, err)
}

// Read opens a file with Open and returns its contents, which must not exceed 1 MiB.
func Read(name string) ([]byte, error) {
	file, err := Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxFileBytes {
		return nil, fmt.Errorf("%s is larger than 1 MiB: is it a configuration file?", name)
	}
	return data, nil
}

// ReadText reads a file like Read, and decodes it with DecodeText.
func ReadText(name string) (string, error) {
	data, err := Read(name)
	if err != nil {
		return "", err
	}
	return DecodeText(name, data)
}

// DecodeText returns the contents of a UTF-8 file without its byte order mark. Other encodings are an error.
func DecodeText(name string, data []byte) (string, error) {
	if !utf8.Valid(data) {
		return "", fmt.Errorf("%s is not valid UTF-8: save it with that encoding", name)
	}
	return strings.TrimPrefix(string(data), "\ufeff"), nil
}

// ParseYAMLDocument parses a single YAML document and returns its root node, or nil if it is empty. Nodes
// retain their line numbers, and errors are prefixed with name.
func ParseYAMLDocument(name string, data []byte) (*yaml.Node, error) {
	var document yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	if err := decoder.Decode(&document); err != nil {
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		hint := ""
		if bytes.Contains(data, []byte("\n\t")) {
			hint = "; indent with spaces, not tabs"
		}
		return nil, fmt.Errorf("%s is not valid YAML: %s%s", name, strings.TrimPrefix(err.Error(), "yaml: "), hint)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s has more than one document: only one YAML document per file is supported", name)
	}
	if document.Kind != yaml.DocumentNode || len(document.Content) != 1 {
		return nil, nil
	}
	return document.Content[0], nil
}
