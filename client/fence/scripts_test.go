package fence_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client/fence"
)

func TestScriptsMatchSourceFiles(t *testing.T) {
	for file, script := range map[string]string{"postgresql.sql": fence.PostgreSQLScript(), "mysql.sql": fence.MySQLScript()} {
		t.Run(file, func(t *testing.T) {
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, string(source), script)
		})
	}
}
