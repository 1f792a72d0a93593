package overlay

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// synctestIdleTablePattern matches the insertion point in the runtime's isIdleInSynctest table.
var synctestIdleTablePattern = regexp.MustCompile(`(?m)^\twaitReasonSleep: +true,\n`)

// TreatMutexWaitsAsIdle patches the runtime so that synctest treats goroutines blocked on a mutex as idle.
// Virtual time only advances when all goroutines are idle, so a paused process or slow disk holding a
// mutex would otherwise deadlock the native simulator.
func (o Overlay) TreatMutexWaitsAsIdle(goroot, out string) error {
	file := filepath.Join(goroot, "src", "runtime", "runtime2.go")
	source, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	match := synctestIdleTablePattern.FindIndex(source)
	if match == nil {
		return fmt.Errorf("%s has no line matching %v, so this Go version is not supported; "+
			"omit --native to use the slower WebAssembly simulator", file, synctestIdleTablePattern)
	}
	entries := ""
	for _, reason := range []string{"SyncMutexLock", "SyncRWMutexRLock", "SyncRWMutexLock", "SyncWaitGroupWait"} {
		entries += "\twaitReason" + reason + ": true,\n"
	}
	changed := filepath.Join(out, "runtime2.go.txt")
	o.Replace[file] = changed
	return os.WriteFile(changed, slices.Insert(source, match[1], []byte(entries)...), 0o644)
}
