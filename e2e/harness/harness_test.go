//go:build unix

package harness

import (
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCheckMutualExclusionFindsViolations(t *testing.T) {
	at := func(ms int) time.Time { return time.Unix(0, int64(ms)*int64(time.Millisecond)) }
	good := []GrantInterval{
		{Path: "/a", Token: 1, StartTime: at(0), EndTime: at(10)},
		{Path: "/b", Token: 2, StartTime: at(5), EndTime: at(20)},
		{Path: "/a", Token: 3, Floor: 1, StartTime: at(10), EndTime: at(15)},
	}
	require.NoError(t, (&GrantIntervals{intervals: good}).CheckMutualExclusion())
	for _, c := range []struct {
		name string
		add  GrantInterval
		want string
	}{
		{"two holders", GrantInterval{Path: "/a", Token: 4, Floor: 3, StartTime: at(14), EndTime: at(16)}, "two holders for 1ms"},
		{"token twice", GrantInterval{Path: "/c", Token: 3, StartTime: at(50), EndTime: at(60)}, "given twice"},
		{"token falls", GrantInterval{Path: "/b", Token: 1 << 63, StartTime: at(-9), EndTime: at(-5)}, "did not rise"},
		{"floor too low", GrantInterval{Path: "/a", Token: 5, Floor: 2, StartTime: at(30), EndTime: at(31)}, "the floor is below"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := (&GrantIntervals{intervals: append(append([]GrantInterval(nil), good...), c.add)}).CheckMutualExclusion()
			require.Error(t, err)
			assert.Contains(t, err.Error(), c.want)
		})
	}
}

func TestCommandEnvOverridesTestEnv(t *testing.T) {
	t.Setenv("LOCKSTEP_DATA", "/elsewhere")
	path, err := exec.LookPath("printenv")
	require.NoError(t, err)
	p := StartProcess(t, Command{Path: path, Args: []string{"LOCKSTEP_DATA"}, Env: []string{"LOCKSTEP_DATA=/here"}})
	assert.Equal(t, 0, p.Wait(t))
	assert.Equal(t, "/here", p.Output())
}
