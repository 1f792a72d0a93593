package tunable

import "time"

// variablesByName does not change after all packages are initialized.
var variablesByName = map[string]*int{}

// New returns the variable that replaces a constant. It must be called only to initialize a package variable.
func New(name string, value int) *int {
	variablesByName[name] = &value
	return &value
}

// Lookup returns a variable, or nil if this build does not have it. The caller may change the value
// before any code that uses it runs.
func Lookup(name string) *int { return variablesByName[name] }

// LeakCheckHook, if set, receives every object passed to TrackForLeakCheck. It must be set before the
// first call.
var LeakCheckHook func(object any)

// TrackForLeakCheck passes object to LeakCheckHook and returns it.
func TrackForLeakCheck[T any](object *T) *T {
	if LeakCheckHook != nil {
		LeakCheckHook(object)
	}
	return object
}

// MutexDelayHook is called between critical sections, with the ID of the calling line. The simulator may
// replace it before any product code runs.
var MutexDelayHook = func(uint32) {}

// CPUTimeHook converts the duration of a watch stream's time slice to the CPU time that is charged for
// it. The simulator may replace it before any product code runs.
var CPUTimeHook = func(elapsed time.Duration) time.Duration { return elapsed }
