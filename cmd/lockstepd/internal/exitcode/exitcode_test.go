package exitcode

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestShouldRestart(t *testing.T) {
	for _, c := range []struct {
		name string
		code Code
		want bool
	}{
		{"halted", Halted, true},
		{"killed", 128 + 9, true},
		{"panic of the runtime", 2, true},
		{"port in use", ResourceBusy, true},
		{"full disk", DiskFull, false},
		{"damaged disk", DiskFailure, false},
		{"configuration", InvalidConfig, false},
		{"flags", Usage, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Equal(t, c.want, c.code.ShouldRestart())
			assert.NotEmpty(t, c.code.Description())
		})
	}
	assert.Equal(t, "was killed by signal 9", Code(137).Description())
	assert.Equal(t, "exited with 2", Code(2).Description())
}
