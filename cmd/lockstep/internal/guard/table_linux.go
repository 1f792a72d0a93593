package guard

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// errNoProcessTable means that /proc is not mounted, or belongs to another PID namespace.
var errNoProcessTable = errors.New("guard: no process table available")

func hasProcessTable() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self == strconv.Itoa(os.Getpid()) // a mismatch means /proc is from another PID namespace
}

// CanKillDaemons reports whether CommandSpec.KillDaemons is supported.
func CanKillDaemons() bool { return hasProcessTable() }

func readProcessTable() ([]processEntry, error) {
	if !hasProcessTable() {
		return nil, errNoProcessTable
	}
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, errNoProcessTable
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, errNoProcessTable
	}
	var table []processEntry
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + name + "/stat")
		if err != nil {
			continue // the process has exited
		}
		if p, ok := parseProcStat(pid, stat); ok {
			table = append(table, p)
		}
	}
	if len(table) == 0 {
		return nil, errNoProcessTable
	}
	return table, nil
}

// parseProcStat parses a line such as "7 (sh) S 1 7 7 0 …". The name in parentheses may contain any
// character, and is followed by the state, parent, group and session.
func parseProcStat(pid int, stat []byte) (processEntry, bool) {
	fields := statFieldsAfterName(stat)
	if len(fields) < 4 {
		return processEntry{}, false
	}
	parent, err1 := strconv.Atoi(fields[1])
	session, err2 := strconv.Atoi(fields[3])
	return processEntry{pid: pid, parentPID: parent, unixSessionID: session, isZombie: fields[0][0] == 'Z' || fields[0][0] == 'X'},
		err1 == nil && err2 == nil
}

func hasSignalHandler(pid int, sig syscall.Signal) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := statFieldsAfterName(stat)
	const caught = 31 // index of the sigcatch field, which covers signals 1 to 31
	if err != nil || len(fields) <= caught {
		return false
	}
	mask, err := strconv.ParseUint(fields[caught], 10, 64)
	return err == nil && mask&(1<<(uint(sig)-1)) != 0
}

func statFieldsAfterName(stat []byte) (fields []string) {
	fieldStart := -1
	for i := len(stat) - 1; i >= 0 && stat[i] != ')'; i-- {
		fieldStart = i
	}
	if fieldStart < 0 {
		return nil
	}
	for i := fieldStart; i < len(stat); i++ {
		if stat[i] == ' ' || stat[i] == '\n' {
			if i > fieldStart {
				fields = append(fields, string(stat[fieldStart:i]))
			}
			fieldStart = i + 1
		}
	}
	return fields
}

// isOnlyChildProcess reports whether child is this process's only child. Since this process is a subreaper,
// that rules out orphaned descendants too. This is a fast path that avoids reading the process table.
// It returns false if /proc does not list children.
func isOnlyChildProcess(child int) bool {
	threads, err := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		children, readErr := os.ReadFile("/proc/self/task/" + t.Name() + "/children")
		if others := string(children); readErr != nil || others != "" && others != strconv.Itoa(child)+" " {
			return false
		}
	}
	return err == nil
}

// EnclosingScratchDir returns CommandSpec.ScratchDir for the closest ancestor that is a guard, or
// "". It reads the guard's command line, which is visible to all users and, unlike the environment,
// cannot be cleared by an intermediate process.
func EnclosingScratchDir() string {
	for pid := os.Getppid(); pid > 1 && hasProcessTable(); {
		dir := "/proc/" + strconv.Itoa(pid)
		line, _ := os.ReadFile(dir + "/cmdline") // if it cannot be read, it is not a guard
		var arguments []string
		for end := slices.Index(line, 0); end >= 0; end = slices.Index(line, 0) {
			arguments, line = append(arguments, string(line[:end])), line[end+1:]
		}
		if len(arguments) > 0 && arguments[0] == guardProcessName {
			var s guardConfig
			_, _ = s.parseArgs(arguments[1:]) // leaves scratch empty if it fails
			return s.scratchDir
		}
		stat, _ := os.ReadFile(dir + "/stat")
		p, _ := parseProcStat(pid, stat) // the parent is 0 if it fails
		pid = p.parentPID
	}
	return ""
}
