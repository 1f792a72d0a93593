package plan

import (
	"fmt"
	"strings"

	"lockstep/chaos/planfield"
)

const maxPathBytes = 256

func pathField(name string, ptr *string, def string) planfield.Field {
	return planfield.WordSpec{Ptr: ptr, Default: def, Validate: checkPath, SampleWords: []string{"/a", "/a/b", "/hot", "/b/ü"}}.ToField(name)
}

func checkPath(s string) error {
	if !strings.HasPrefix(s, "/") || strings.ContainsFunc(s, isSeparator) || strings.Contains(s, "#") || len(s) > maxPathBytes {
		return fmt.Errorf("%q is not a path: it must begin with a slash, and contain no spaces or #", s)
	}
	return nil
}
