package repotest

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Parking and worker pools are harder to follow than blocking goroutines, so restrict where they are used.
func TestParkingAndWorkerPoolUseIsRestricted(t *testing.T) {
	chdirToRoot(t)
	users := []string{"nodes/peers", "nodes/group/raftwire/logstore.go", "transport/tcp/park.go", "transport/transporttest", "sim"}
	use := regexp.MustCompile(`\btransport\.(WorkerPool|Parker)\b|\.Park\(|\.WriterPool\.Go\(`)
	forEachImport(t, func(file, imported string) {
		allowed := slices.ContainsFunc(users, func(user string) bool { return isWithinDir(file, user) })
		if allowed || imported != "lockstep/transport" && imported != "lockstep/nodes/peers" {
			return
		}
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Empty(t, string(use.Find(source)), "%s: use an ordinary goroutine", file)
	})
}
