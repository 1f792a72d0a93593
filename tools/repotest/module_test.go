package repotest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestClientWorksInAnotherModule follows the "Install" and "Acquire a lock" sections of
// docs/clients/go.md in an empty directory, and checks the resulting dependencies.
func TestClientWorksInAnotherModule(t *testing.T) {
	chdirToRoot(t)
	if testing.Short() {
		t.Skip("not with -short: builds a program")
	}
	page, err := os.ReadFile("docs/clients/go.md")
	require.NoError(t, err)
	root, err := os.Getwd()
	require.NoError(t, err)
	block := func(language, with string) string {
		for part := range strings.SplitSeq(string(page), "\n```"+language+"\n") {
			if code, _, _ := strings.Cut(part, "\n```"); strings.Contains(code, with) {
				return code + "\n"
			}
		}
		t.Fatalf("docs/clients/go.md has no %s with %q", language, with)
		return ""
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(block("go", "package main")), 0o600))
	commands := strings.ReplaceAll(block("sh", "go mod init"), "/path/to/lockstep", root) + "go build -o /dev/null .\n"
	cmd := exec.CommandContext(t.Context(), "sh", "-e", "-c", commands)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)

	// Avoid adding to this list. Every application that uses the client inherits these dependencies.
	mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	require.NoError(t, err)
	var indirect []string
	for _, m := range regexp.MustCompile(`(\S+) \S+ // indirect`).FindAllStringSubmatch(string(mod), -1) {
		indirect = append(indirect, m[1])
	}
	require.ElementsMatch(t, []string{
		"github.com/jonboulle/clockwork", "github.com/quic-go/quic-go", "go.yaml.in/yaml/v4",
		"golang.org/x/crypto", "golang.org/x/net", "golang.org/x/sys", "google.golang.org/protobuf",
		"go.opentelemetry.io/otel", "go.opentelemetry.io/otel/trace", "github.com/cespare/xxhash/v2", // tracing API
		"go.opentelemetry.io/otel/metric",
	}, indirect)
}
