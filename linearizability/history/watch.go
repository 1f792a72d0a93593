package history

// Watch is one step of a watch, as its consumer saw it.
type Watch struct {
	// Watcher identifies the watch in the run. Each loop over a watch has its own name, even if it
	// resumes an earlier one.
	Watcher string    `json:"watcher"`
	Client  string    `json:"client"`
	Step    WatchStep `json:"step"`
	// Prefix of the watched paths; "/" means everything, including sessions and leaderships. Set
	// with WatchBegin.
	Prefix string `json:"prefix,omitzero"`
	// Exact means that only the path itself is watched. Set with WatchBegin.
	Exact bool `json:"exact,omitzero"`
	// After is the position to resume from with WatchBegin, if Resumed. With WatchHistoryGone and
	// WatchListing it is the position of the listing.
	After   Position `json:"after,omitzero"`
	Resumed bool     `json:"resumed,omitzero"`
	// Change is set with WatchChange.
	Change Change `json:"change,omitzero"`
	// Locks is set with WatchHistoryGone and WatchListing.
	Locks []Lock `json:"locks,omitempty"`
	// Detail is the reason, with WatchEnd.
	Detail string `json:"detail,omitzero"`
}

// WatchStep is the kind of a watch's step.
type WatchStep uint8

const (
	// WatchBegin: the loop began. Unless Resumed is set, the watch starts at a position that the
	// service chooses and does not tell the client.
	WatchBegin WatchStep = 1
	// WatchChange: the watch yielded a change.
	WatchChange WatchStep = 2
	// WatchListing: the watch yielded its initial listing.
	WatchListing WatchStep = 3
	// WatchHistoryGone: the watch missed changes that are no longer available, and yielded a
	// listing instead.
	WatchHistoryGone WatchStep = 4
	// WatchEnd: the loop ended.
	WatchEnd WatchStep = 5
)

var watchStepNames = names{
	WatchBegin: "begin", WatchChange: "change", WatchListing: "listing", WatchHistoryGone: "history-gone", WatchEnd: "end",
}
