package lockcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/internal/clientconfig"
)

// Lock variables come only from the caller. All other variables, such as the cluster address, are inherited.
func TestEnvironmentReplacesLockVariables(t *testing.T) {
	for _, c := range []struct {
		variable string
		passes   bool
	}{
		{"LOCKSTEP_CONTROL", false},
		{"LOCKSTEP_SESSION", false},
		{"LOCKSTEP_PATH", false},
		{"LOCKSTEP_PATH_2", false},
		{"LOCKSTEP_TOKEN", false},
		{"LOCKSTEP_TOKEN_64", false},
		{"LOCKSTEP_FLOOR_100", false},
		{"LOCKSTEP_MODE", false},
		{"LOCKSTEP_PERMIT", false},
		{clientconfig.EnvEndpoints, true},
		{clientconfig.EnvCA, true},
		{clientconfig.EnvCert, true},
		{clientconfig.EnvKey, true},
		{clientconfig.EnvDataDir, true},
		{"LOCKSTEP_PATHS", true},
		{"LOCKSTEP_TOKEN_FILE", true},
		{"MY_LOCKSTEP_TOKEN", true},
	} {
		for _, value := range []string{"outer", ""} {
			t.Run(c.variable+"="+value, func(t *testing.T) {
				t.Setenv(c.variable, value)
				env := childEnvironment("LOCKSTEP_TOKEN=7")
				assert.Equal(t, c.passes, slices.Contains(env, c.variable+"="+value))
				tokens := slices.DeleteFunc(env, func(v string) bool { return !strings.HasPrefix(v, "LOCKSTEP_TOKEN=") })
				assert.Equal(t, []string{"LOCKSTEP_TOKEN=7"}, tokens)
			})
		}
	}
}

// convertedGrant is a grant whose token has changed since the command started.
type convertedGrant struct{ jobsocket.Grant }

func (convertedGrant) Path() string             { return "/b" }
func (convertedGrant) State() client.GrantState { return client.GrantState{Token: 9} }

func TestEnclosingLockToken(t *testing.T) {
	t.Setenv("LOCKSTEP_PATH", "/a")
	t.Setenv("LOCKSTEP_TOKEN", "6")
	t.Setenv("LOCKSTEP_PATH_2", "/b")
	t.Setenv("LOCKSTEP_TOKEN_2", "7")
	t.Setenv(jobsocket.PathEnvVar, "")
	assert.EqualValues(t, 6, inheritedToken(t.Context(), "/a"))
	assert.EqualValues(t, 7, inheritedToken(t.Context(), "/b"), "the holder cannot be asked")
	assert.Zero(t, inheritedToken(t.Context(), "/c"))
	holder, err := jobsocket.Serve("", convertedGrant{})
	require.NoError(t, err)
	defer holder.Close()
	belongs := true
	holder.StartServing(func(int, bool) bool { return belongs })
	t.Setenv(jobsocket.PathEnvVar, holder.Path())
	assert.EqualValues(t, 6, inheritedToken(t.Context(), "/a"), "the holder does not know of it")
	assert.EqualValues(t, 9, inheritedToken(t.Context(), "/b"))
	belongs = false
	assert.Zero(t, inheritedToken(t.Context(), "/b"), "a daemon that the command has started")
	holder.Close()
	assert.Zero(t, inheritedToken(t.Context(), "/b"), "a daemon after the command has ended")
}
