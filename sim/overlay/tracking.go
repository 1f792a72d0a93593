package overlay

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// stackOnlyObjects lists objects that are only referenced from goroutine stacks, where the leak
// check cannot find them.
var stackOnlyObjects = []struct{ file, object string }{
	{"nodes/serve/caller.go", "Caller"},
}

// instrumentObjectTracking wraps the struct literal for each of stackOnlyObjects in a call to
// tunable.TrackForLeakCheck.
func instrumentObjectTracking(o Overlay, root string, write func(file string, text []byte) error) error {
	for _, u := range stackOnlyObjects {
		file := filepath.Join(root, u.file)
		source, err := os.ReadFile(cmp.Or(o.Replace[file], file))
		if err != nil {
			return err
		}
		literal := regexp.MustCompile(`(?s)&` + u.object + `\{\n.*?\n\t\}`)
		if !literal.Match(source) {
			return fmt.Errorf("%s no longer contains a %s literal; update sim/overlay/tracking.go", u.file, u.object)
		}
		source = literal.ReplaceAll(source, []byte("tunable.TrackForLeakCheck($0)"))
		source = packageClausePattern.ReplaceAll(source, []byte(`$0; import "lockstep/sim/tunable"`))
		if err := write(u.file, source); err != nil {
			return err
		}
	}
	return nil
}
