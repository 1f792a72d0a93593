package overlay

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var (
	// mutexDelayFilesPattern matches the files that get mutex delay points. Transports are excluded because their
	// monitors check timers with millisecond precision.
	mutexDelayFilesPattern = regexp.MustCompile(`^(client|gateway|nodes)/.*\.go$`)
	// mutexDelayExemptPattern matches the files that are exempt from delays. These are tests and
	// client/fence, which runs inside the workload's atomic writes.
	mutexDelayExemptPattern = regexp.MustCompile(`_test\.go$|test/|^client/fence/`)

	lockLinePattern      = regexp.MustCompile(`^(\t+)([\w.]+\.R?Lock\(\))`)
	unlockLinePattern    = regexp.MustCompile(`^\t+[\w.]+\.R?Unlock\(\)`)
	packageClausePattern = regexp.MustCompile(`(?m)^package \w+`)
)

// instrumentMutexDelays adds delay points around critical sections in production code.
func instrumentMutexDelays(o Overlay, root string, write func(file string, text []byte) error) error {
	return fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, _ error) error {
		if !mutexDelayFilesPattern.MatchString(name) || mutexDelayExemptPattern.MatchString(name) {
			return nil
		}
		file := filepath.Join(root, name)
		source, err := os.ReadFile(cmp.Or(o.Replace[file], file))
		if err != nil {
			return err
		}
		woven := insertMutexDelayHooks(name, string(source))
		if woven == string(source) {
			return nil
		}
		return write(name, packageClausePattern.ReplaceAll([]byte(woven), []byte(`$0; import tunable_ "lockstep/sim/tunable"`)))
	})
}

// insertMutexDelayHooks calls tunable.MutexDelayHook before each Lock, and after each Unlock that is not deferred.
// It preserves line numbers. A point's ID depends only on its function, so that a stored plan keeps
// its delays when other code changes.
func insertMutexDelayHooks(file, source string) string {
	var woven strings.Builder
	var id uint32
	for line := range strings.Lines(source) {
		switch {
		case strings.HasPrefix(line, "func "):
			id = crc32.ChecksumIEEE([]byte(file + line))
		case lockLinePattern.MatchString(line):
			id++
			line = lockLinePattern.ReplaceAllString(line, fmt.Sprintf("${1}tunable_.MutexDelayHook(%d); $2", id))
		case unlockLinePattern.MatchString(line):
			id++
			line = unlockLinePattern.ReplaceAllString(line, fmt.Sprintf("$0; tunable_.MutexDelayHook(%d)", id))
		}
		woven.WriteString(line)
	}
	return woven.String()
}

// instrumentCPUTime passes the watch limiter's measurements through tunable.CPUTimeHook, because
// they include injected delays.
func instrumentCPUTime(o Overlay, root string, write func(file string, text []byte) error) error {
	const name, elapsed = "nodes/group/watch/stream.go", "p.deps.Clock.Since(p.sliceStartedAt)"
	file := filepath.Join(root, name)
	source, err := os.ReadFile(cmp.Or(o.Replace[file], file))
	if err != nil {
		return err
	}
	woven := strings.ReplaceAll(string(source), elapsed, "cpu_.CPUTimeHook("+elapsed+")")
	if woven == string(source) {
		return fmt.Errorf("%s does not contain %s; adapt sim/overlay to the code", name, elapsed)
	}
	return write(name, packageClausePattern.ReplaceAll([]byte(woven), []byte(`$0; import cpu_ "lockstep/sim/tunable"`)))
}
