package history

// Watch records a watch event as observed by the application.
type Watch struct {
	// Watcher uniquely identifies the watch within the run. A resumed watch gets a new name.
	Watcher string    `json:"watcher"`
	Client  string    `json:"client"`
	Step    WatchStep `json:"step"`
	// Prefix is the watched path prefix. It is only set for WatchBegin and WatchView. The prefix
	// "/" matches everything, including session and leader events.
	Prefix string `json:"prefix,omitzero"`
	// Exact is set on a WatchBegin event if the watch excludes the path's descendants.
	Exact bool `json:"exact,omitzero"`
	// AfterPosition is the position from which the watch resumes if Step is WatchBegin. For
	// WatchHistoryCompacted and WatchSnapshot, it is the position of the snapshot.
	AfterPosition Position `json:"after_position,omitzero"`
	Resumed       bool     `json:"resumed,omitzero"`
	// Change is the delivered change if Step is WatchChange.
	Change Change `json:"change,omitzero"`
	// Locks is the delivered snapshot if Step is WatchHistoryCompacted or WatchSnapshot.
	Locks []Lock `json:"locks,omitempty"`
	// Detail is the reason for a WatchEnd.
	Detail string `json:"detail,omitzero"`
}

// WatchStep is the type of a Watch event.
type WatchStep uint8

const (
	// WatchBegin marks the start of a watch. Unless Resumed is set, the server picks a start position
	// that is not reported to the client.
	WatchBegin WatchStep = 1
	// WatchChange delivers a change.
	WatchChange WatchStep = 2
	// WatchSnapshot delivers the watch's initial snapshot.
	WatchSnapshot WatchStep = 3
	// WatchHistoryCompacted delivers a new snapshot because the missed changes are no longer available.
	WatchHistoryCompacted WatchStep = 4
	// WatchEnd marks the end of a watch.
	WatchEnd WatchStep = 5
	// WatchView delivers the view of election.Observe or members.Watch. These watches have no other steps.
	// Prefix is the election or group, Exact is set for an election, and Locks holds the published values.
	WatchView WatchStep = 6
)

var watchStepNames = enumNames{
	WatchBegin: "begin", WatchChange: "change", WatchSnapshot: "listing", WatchHistoryCompacted: "history-gone", WatchEnd: "end",
	WatchView: "view",
}
