package guard

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// errNoTable means that /proc is not mounted, or belongs to another PID namespace.
var errNoTable = errors.New("guard: no process table available")

// hasTable reports whether processTable works here.
func hasTable() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self == strconv.Itoa(os.Getpid()) // otherwise its process IDs are not those of this process's namespace
}

// CanKillDaemons reports whether Spec.KillDaemons works here.
func CanKillDaemons() bool { return hasTable() }

// processTable reads /proc.
func processTable() ([]process, error) {
	if !hasTable() {
		return nil, errNoTable
	}
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, errNoTable
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, errNoTable
	}
	var table []process
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + name + "/stat")
		if err != nil {
			continue // it has ended
		}
		if p, ok := parseStat(pid, stat); ok {
			table = append(table, p)
		}
	}
	if len(table) == 0 {
		return nil, errNoTable
	}
	return table, nil
}

// parseStat reads a line such as "7 (sh) S 1 7 7 0 …": the state, then parent, group and session. The
// name in parentheses may contain anything.
func parseStat(pid int, stat []byte) (process, bool) {
	fields := afterName(stat)
	if len(fields) < 4 {
		return process{}, false
	}
	parent, err1 := strconv.Atoi(fields[1])
	session, err2 := strconv.Atoi(fields[3])
	return process{pid: pid, parent: parent, session: session, zombie: fields[0][0] == 'Z' || fields[0][0] == 'X'}, err1 == nil && err2 == nil
}

// handles reports whether a process has a handler for the signal, and so may still be handling it.
func handles(pid int, sig syscall.Signal) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := afterName(stat)
	const caught = 31 // the signals up to 31 that have a handler
	if err != nil || len(fields) <= caught {
		return false
	}
	mask, err := strconv.ParseUint(fields[caught], 10, 64)
	return err == nil && mask&(1<<(uint(sig)-1)) != 0
}

// afterName returns the fields of a line of /proc/PID/stat that follow the name of the program.
func afterName(stat []byte) (fields []string) {
	begins := -1
	for i := len(stat) - 1; i >= 0 && stat[i] != ')'; i-- {
		begins = i
	}
	if begins < 0 {
		return nil
	}
	for i := begins; i < len(stat); i++ {
		if stat[i] == ' ' || stat[i] == '\n' {
			if i > begins {
				fields = append(fields, string(stat[begins:i]))
			}
			begins = i + 1
		}
	}
	return fields
}

// isOnlyChild reports whether this process has no other child, and so no other descendant: it adopts those whose parents
// have ended. That is the usual case, and costs less than reading the table. It returns false if /proc lacks this information.
func isOnlyChild(child int) bool {
	threads, err := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		children, unknown := os.ReadFile("/proc/self/task/" + t.Name() + "/children")
		if others := string(children); unknown != nil || others != "" && others != strconv.Itoa(child)+" " {
			return false
		}
	}
	return err == nil
}

// Scratch returns the Spec.Scratch of the nearest guard among the ancestors of this process, or "". All users can read the
// arguments of a guard, and no program in between can clear them.
func Scratch() string {
	for pid := os.Getppid(); pid > 1 && hasTable(); {
		dir := "/proc/" + strconv.Itoa(pid)
		line, _ := os.ReadFile(dir + "/cmdline") // if it cannot be read, it is not a guard
		var arguments []string
		for end := slices.Index(line, 0); end >= 0; end = slices.Index(line, 0) {
			arguments, line = append(arguments, string(line[:end])), line[end+1:]
		}
		if len(arguments) > 0 && arguments[0] == guardName {
			var s setup
			_, _ = s.parse(arguments[1:]) // leaves scratch empty if it fails
			return s.scratch
		}
		stat, _ := os.ReadFile(dir + "/stat")
		p, _ := parseStat(pid, stat) // the parent is 0 if it fails
		pid = p.parent
	}
	return ""
}
