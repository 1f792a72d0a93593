package broken

import "testing"

func TestCannotBeCompiled(t *testing.T) {
	missing(t)
}
