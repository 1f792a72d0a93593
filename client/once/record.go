package once

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/client"
)

// A full record with the longest IDs and hosts fits into client.MaxValue.
const (
	// MaxRuns is how many run IDs a record keeps.
	MaxRuns = 32
	// MaxID is the maximum length of a run ID in bytes.
	MaxID   = 80
	maxHost = 32
)

const (
	header = "lockstep runs 1"
	// timeShape is the form of an ID that is a time. Each 0 stands for a digit. Such IDs sort as their times do.
	timeShape = "0000-00-00T00:00:00Z"
)

type state string

const (
	started state = "started"
	done    state = "done"
	failed  state = "failed"
)

type entry struct {
	state    state
	id, host string
}

// record is the value of a job's lock. client/DESIGN.md describes its format.
type record struct {
	// forgotten is the time up to which run IDs may have been dropped, or empty.
	forgotten string
	// runs are in the order of their first start.
	runs []entry
}

// CheckID returns an error with client.ErrInvalid unless id has 1 to MaxID printable ASCII characters, and no space.
func CheckID(id string) error {
	if isWord(id, MaxID) {
		return nil
	}
	return &client.Error{
		Err: client.ErrInvalid, Detail: fmt.Sprintf("invalid run ID %.100q: want 1 to %d printable ASCII characters, and no space", id, MaxID),
	}
}

func isWord(s string, limit int) bool {
	return s != "" && len(s) <= limit && !strings.ContainsFunc(s, outsideWord)
}

func outsideWord(r rune) bool { return r <= ' ' || r > '~' }

func isTime(id string) bool {
	return timeShape == strings.Map(func(r rune) rune {
		if '0' <= r && r <= '9' {
			return '0'
		}
		return r
	}, id)
}

// parse decodes the value of a lock. A lock without a value has an empty record.
func parse(data []byte) (*record, error) {
	r := &record{}
	if len(data) == 0 {
		return r, nil
	}
	lines := strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	if lines[0] != header {
		return nil, fmt.Errorf("%w: give the job a path of its own", ErrNoRecord)
	}
	for i, line := range lines[1:] {
		words := strings.Split(line, " ")
		switch {
		case i == 0 && len(words) == 2 && words[0] == "forgotten" && isTime(words[1]):
			r.forgotten = words[1]
		case isRun(words) && r.find(words[1]) == nil && len(r.runs) < MaxRuns:
			r.runs = append(r.runs, entry{state: state(words[0]), id: words[1], host: words[2]})
		default:
			return nil, fmt.Errorf("%w: correct or remove line %d", ErrNoRecord, i+2)
		}
	}
	return r, nil
}

func isRun(words []string) bool {
	return len(words) == 3 && slices.Contains([]state{started, done, failed}, state(words[0])) &&
		isWord(words[1], MaxID) && isWord(words[2], maxHost)
}

func (r *record) encode() []byte {
	data := []byte(header + "\n")
	if r.forgotten != "" {
		data = fmt.Appendf(data, "forgotten %s\n", r.forgotten)
	}
	for _, t := range r.runs {
		data = fmt.Appendf(data, "%s %s %s\n", t.state, t.id, t.host)
	}
	return data
}

func (r *record) find(id string) *entry {
	for i := range r.runs {
		if r.runs[i].id == id {
			return &r.runs[i]
		}
	}
	return nil
}

// start marks a run as started if it has to run, and reports whether it has.
func (r *record) start(id, host string, retry bool) (bool, error) {
	switch t := r.find(id); {
	case t == nil && isTime(id) && id <= r.forgotten:
		return false, fmt.Errorf("%w: run IDs up to %s are forgotten; check the clocks of the hosts", ErrTooOld, r.forgotten)
	case t == nil:
		r.runs = append(r.runs, entry{state: started, id: id, host: host})
		r.trim()
	case t.state == done:
		return false, nil
	case retry:
		t.state, t.host = started, host
	case t.state == failed:
		return false, fmt.Errorf("%w, on host %s", ErrFailed, t.host)
	default:
		return false, fmt.Errorf("%w, on host %s", ErrUnfinished, t.host)
	}
	return true, nil
}

// trim drops the first run of a record that has one too many.
func (r *record) trim() {
	if len(r.runs) <= MaxRuns {
		return
	}
	dropped := r.runs[0].id
	r.runs = r.runs[1:]
	// An entry that ran before an earlier one may come from a clock in the future. It must not block all run IDs up to its time.
	ahead := slices.ContainsFunc(r.runs, func(t entry) bool { return isTime(t.id) && t.id < dropped })
	if isTime(dropped) && !ahead {
		r.forgotten = max(r.forgotten, dropped)
	}
}
