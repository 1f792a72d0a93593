package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
)

func TestGeneratedFilesFollowTheProtocol(t *testing.T) {
	files, err := generate()
	require.NoError(t, err)
	require.Len(t, files, 2)
	for path, want := range files {
		got, err := os.ReadFile(filepath.Join("../../..", path))
		require.NoError(t, err)
		require.Equal(t, string(want), string(got), "%s is stale: run make generate", path)
	}
}

func TestOmittedFieldsExist(t *testing.T) {
	for _, name := range omitted {
		require.NotPanics(t, func() { find[protoreflect.FieldDescriptor](name) }, name)
	}
}

func TestFieldWithTwoTypesIsRefused(t *testing.T) {
	u := commands
	u.own = []field{{key: "path", typ: "bool"}}
	g := new(generator)
	g.union(u)
	require.ErrorContains(t, g.err, "Command.path would be both string and bool")
}
