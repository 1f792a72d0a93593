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

// OnTrack, if set, receives every object passed to Track. It must be set before the first call to
// Track.
var OnTrack func(object any)

// Track passes object to OnTrack and returns it.
func Track[T any](object *T) *T {
	if OnTrack != nil {
		OnTrack(object)
	}
	return object
}

// Delay is called between critical sections, with the ID of the calling line. The simulator may
// replace it before any product code runs.
var Delay = func(uint32) {}

// CPUTime converts the duration of a watch stream's time slice to the CPU time that is charged for
// it. The simulator may replace it before any product code runs.
var CPUTime = func(elapsed time.Duration) time.Duration { return elapsed }
