package leakcheck

import (
	"context"
	"fmt"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
)

// Label assigns the calling goroutine to a process, and with it all goroutines that descend from it. The goroutine of a timer
// descends from none.
func Label(process string) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("process", process)))
}

var (
	labelLine = regexp.MustCompile(`# labels: \{"process":"(.*)"\}`)
	clutter   = regexp.MustCompile(`(\.func|\.gowrap|-range)\d.*|\[\.\.\.\]|[(*)]`)
)

// Goroutines counts the goroutines of each process, under names such as "go:transport/tcp.conn.run". That is the outermost function
// of the module for whose name skip returns false. A function literal counts as the function that has it.
func Goroutines(skip func(name string) bool) map[string]Counts {
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1 /* as text */) // a Builder does not fail
	_, stacks, _ := strings.Cut(profile.String(), "\n")
	all := map[string]Counts{}
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		label, name := labelLine.FindStringSubmatch(stack), outermost(stack, skip)
		if label == nil || name == "" {
			continue
		}
		var goroutines int
		_, _ = fmt.Sscan(stack, &goroutines) // each stack begins with its count
		if all[label[1]] == nil {
			all[label[1]] = Counts{}
		}
		all[label[1]][name] += goroutines
	}
	return all
}

// worker is the function of a pool's goroutines. It names only those that have no task.
const worker = "go:transport.WorkerPool.work"

func outermost(stack string, skip func(name string) bool) (fallback string) {
	for _, word := range slices.Backward(strings.Fields(stack)) {
		function, _, isFrame := strings.Cut(word, "+0x")
		function, own := strings.CutPrefix(function, module)
		if !isFrame || !own {
			continue
		}
		switch name := "go:" + clutter.ReplaceAllString(function, ""); {
		case name == worker:
			fallback = name
		case !skip(name):
			return name
		}
	}
	return fallback
}
