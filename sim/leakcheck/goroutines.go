package leakcheck

import (
	"context"
	"fmt"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
)

// LabelGoroutine assigns the calling goroutine and its descendants to a process. Timer goroutines do not
// inherit the label.
func LabelGoroutine(process string) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("process", process)))
}

var (
	labelLinePattern          = regexp.MustCompile(`# labels: \{"process":"(.*)"\}`)
	funcNameDecorationPattern = regexp.MustCompile(`(\.func|\.gowrap|-range)\d.*|\[\.\.\.\]|[(*)]`)
)

// CountGoroutines counts each process's goroutines, using names like "go:transport/tcp.conn.readLoop". The name
// is the outermost function in this module that does not match skip. Function literals are attributed
// to the enclosing function.
func CountGoroutines(skip func(name string) bool) map[string]Counts {
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1 /* as text */) // a Builder does not fail
	_, stacks, _ := strings.Cut(profile.String(), "\n")
	countsByProcess := map[string]Counts{}
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		label, name := labelLinePattern.FindStringSubmatch(stack), outermostFunction(stack, skip)
		if label == nil || name == "" {
			continue
		}
		var goroutines int
		_, _ = fmt.Sscan(stack, &goroutines) // each stack begins with its count
		if countsByProcess[label[1]] == nil {
			countsByProcess[label[1]] = Counts{}
		}
		countsByProcess[label[1]][name] += goroutines
	}
	return countsByProcess
}

const idleWorkerGoroutineName = "go:transport.WorkerPool.runWorker"

func outermostFunction(stack string, skip func(name string) bool) (fallback string) {
	for _, word := range slices.Backward(strings.Fields(stack)) {
		function, _, isFrame := strings.Cut(word, "+0x")
		function, inModule := strings.CutPrefix(function, modulePrefix)
		if !isFrame || !inModule {
			continue
		}
		switch name := "go:" + funcNameDecorationPattern.ReplaceAllString(function, ""); {
		case name == idleWorkerGoroutineName:
			fallback = name
		case !skip(name):
			return name
		}
	}
	return fallback
}
