package lockcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstep/internal/cli"
)

func TestTimeoutFlagLimitsLockWait(t *testing.T) {
	for args, limitsWait := range map[string]bool{
		"":                               false,
		"--timeout 2s":                   true,
		"--timeout 2s --once v1":         true,
		"--timeout 2s --wait 1h":         false,
		"--timeout 2s --try":             false,
		"--timeout 2s --skip":            false,
		"--timeout 2s --once-per @daily": false,
		"--timeout 8760h":                false,
	} {
		t.Run(args, func(t *testing.T) {
			flags := lockCommand(new(cli.Connector), cli.Output{}).Flags()
			flags.Duration("timeout", cli.DefaultTimeout, "")
			require.NoError(t, flags.Parse(strings.Fields(args)))
			timeout, ok := maxWaitFromTimeoutFlag(flags)
			require.Equal(t, limitsWait, ok)
			if ok {
				assert.Equal(t, 2*time.Second, timeout)
			}
		})
	}
}
