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

// readProcessTable returns at least the descendants of the given subreaper.
func readProcessTable(subreaperPID int) ([]processEntry, error) {
	switch {
	case !hasProcessTable():
		return nil, errNoProcessTable
	case canListChildren():
		return walkDescendants(subreaperPID), nil
	default:
		return readAllProcesses()
	}
}

func readAllProcesses() ([]processEntry, error) {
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
	const threadCount = 17 // index of the num_threads field
	if len(fields) <= threadCount {
		return processEntry{}, false
	}
	parent, err1 := strconv.Atoi(fields[1])
	session, err2 := strconv.Atoi(fields[3])
	// The state is the main thread's, which can exit before the others.
	isZombie := fields[0] == "X" || fields[0] == "Z" && (fields[threadCount] == "1" || fields[threadCount] == "0")
	return processEntry{
		pid: pid, parentPID: parent, unixSessionID: session, isZombie: isZombie,
		name: string(stat[slices.Index(stat, '(')+1 : statNameEnd(stat)]),
	}, err1 == nil && err2 == nil
}

// hasSignalHandler returns true if it cannot tell, as for a process that is hidden from /proc.
func hasSignalHandler(pid int, sig syscall.Signal) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := statFieldsAfterName(stat)
	const caught = 31 // index of the sigcatch field, which covers signals 1 to 31
	if err != nil || len(fields) <= caught {
		return true
	}
	mask, err := strconv.ParseUint(fields[caught], 10, 64)
	return err == nil && mask&(1<<(uint(sig)-1)) != 0
}

// statNameEnd returns the index of the parenthesis that ends the process name, or -1.
func statNameEnd(stat []byte) int {
	i := len(stat) - 1
	for i >= 0 && stat[i] != ')' {
		i--
	}
	return i
}

func statFieldsAfterName(stat []byte) []string { return splitFields(stat[statNameEnd(stat)+1:]) }

// splitFields returns the fields of text, each of which must be followed by a space or newline.
func splitFields(text []byte) (fields []string) {
	fieldStart := 0
	for i, c := range text {
		if c == ' ' || c == '\n' {
			if i > fieldStart {
				fields = append(fields, string(text[fieldStart:i]))
			}
			fieldStart = i + 1
		}
	}
	return fields
}

// readGuardArgument returns the argument at the given position after argv[0], if the process is a guard.
func readGuardArgument(pid, index int) (argument string, isGuard bool) {
	line, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline") // if it cannot be read, it is not a guard
	var arguments []string
	for end := slices.Index(line, 0); end >= 0; end = slices.Index(line, 0) {
		arguments, line = append(arguments, string(line[:end])), line[end+1:]
	}
	if len(arguments) <= 1+index || arguments[0] != guardProcessName {
		return "", false
	}
	return arguments[1+index], true
}

// sparesDaemons reports whether the process is a guard without CommandSpec.KillDaemons.
func sparesDaemons(pid int) bool {
	killDaemons, _ := readGuardArgument(pid, killDaemonsArgIndex)
	return killDaemons == "false"
}

// EnclosingScratchDir returns CommandSpec.ScratchDir for the closest ancestor that is a guard, or
// "". It reads the guard's command line, which is visible to all users and, unlike the environment,
// cannot be cleared by an intermediate process.
func EnclosingScratchDir() string {
	for pid := os.Getppid(); pid > 1 && hasProcessTable(); {
		if dir, isGuard := readGuardArgument(pid, scratchDirArgIndex); isGuard {
			return dir
		}
		stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		p, _ := parseProcStat(pid, stat) // the parent is 0 if it fails
		pid = p.parentPID
	}
	return ""
}
