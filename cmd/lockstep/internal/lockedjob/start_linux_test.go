package lockedjob

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstep/internal/guard"
)

// The guard must start before unrelated packages are initialized, since they dominate startup time.
// The test checks this using Go's package initialization trace.
func TestGuardStartsBeforeOtherPackagesInit(t *testing.T) {
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer reader.Close()
	p, err := guard.Start(guard.CommandSpec{
		Path: "/bin/true", Args: []string{"true"}, Env: []string{"GODEBUG=inittrace=1"}, StdioFiles: [3]*os.File{os.Stdin, writer, writer},
	}, time.Now().Add(time.Hour))
	require.NoError(t, err)
	require.NoError(t, writer.Close())
	<-p.Done()
	printed, err := io.ReadAll(reader)
	require.NoError(t, err)
	assert.Contains(t, string(printed), "init os ")
	for _, late := range []string{"reflect", "fmt", "regexp", "testing", "golang.org/x/sys/unix"} {
		assert.NotContains(t, string(printed), "init "+late+" ", "%d packages start before the guard", strings.Count(string(printed), "init "))
	}
}
