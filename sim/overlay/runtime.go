package overlay

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// idleTableLine matches the line of the runtime's table isIdleInSynctest after which the new lines are
// inserted.
var idleTableLine = regexp.MustCompile(`(?m)^\twaitReasonSleep: +true,\n`)

// IdleMutexes replaces the runtime's table of the states in which a goroutine counts as idle. In
// the native simulator, time advances when all goroutines are idle. A paused simulated process or a
// slow disk may hold a mutex meanwhile, so a goroutine that waits for a mutex must count as idle,
// too.
func (o Overlay) IdleMutexes(goroot, out string) error {
	file := filepath.Join(goroot, "src", "runtime", "runtime2.go")
	source, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	at := idleTableLine.FindIndex(source)
	if at == nil {
		return fmt.Errorf("%s has no line that matches %v: this version of Go keeps its table elsewhere; "+
			"the simulator works without the native program, more slowly (leave out --native)", file, idleTableLine)
	}
	more := ""
	for _, reason := range []string{"SyncMutexLock", "SyncRWMutexRLock", "SyncRWMutexLock", "SyncWaitGroupWait"} {
		more += "\twaitReason" + reason + ": true,\n"
	}
	changed := filepath.Join(out, "runtime2.go.txt")
	o.Replace[file] = changed
	return os.WriteFile(changed, slices.Insert(source, at[1], []byte(more)...), 0o644)
}
