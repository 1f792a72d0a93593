package search

import (
	"cmp"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Job summarizes the run records of one path. See lockstep.v1.Job for the fields. An absent run has no State.
type Job struct {
	Path                  string
	LastRun, ActiveRun    engine.Run
	TotalRuns, FailedRuns uint32
}

func hasFailed(r *engine.Run) bool {
	return r.State == engine.RunFailed || r.State == engine.RunUnfinished
}

// failuresFirst returns a sort key that puts failed and unfinished runs first.
func failuresFirst(r *engine.Run) int64 {
	if hasFailed(r) {
		return 0
	}
	return 1
}

func (j *Job) addRun(r *engine.Run) {
	j.TotalRuns++
	if hasFailed(r) {
		j.FailedRuns++
	}
	// Tokens order runs without relying on a clock. Start times only order the runs that share a grant.
	if r.State == engine.RunRunning {
		j.ActiveRun = *r
	} else if cmp.Or(cmp.Compare(r.Token, j.LastRun.Token), cmp.Compare(r.StartTime, j.LastRun.StartTime)) >= 0 {
		j.LastRun = *r
	}
}

// SearchJobs returns a page of the matching jobs at and below prefix, failing ones first and then by path.
// It also counts the failing jobs on all pages.
func (s *Searcher) SearchJobs(prefix string, m *lockstepv1.ListJobs, limit int) (page ResultPage[Job], totalFailing int) {
	best, inPath := topMatches[Job]{page: pageRange{int(m.GetSkip()), limit}}, newSubstringPattern(m.GetSearch())
	var job Job
	finishJob := func() {
		if job.TotalRuns > 0 && inPath.matchesLockName(job.Path) {
			best.addCandidate(job, sortKey{failuresFirst(&job.LastRun)})
			if hasFailed(&job.LastRun) {
				totalFailing++
			}
		}
	}
	for run := range s.View.Runs(prefix, "" /* afterPath */, "" /* afterID */) {
		s.OnRecordScanned()
		if run.Path != job.Path {
			finishJob()
			job = Job{Path: run.Path}
		}
		job.addRun(&run)
	}
	finishJob()
	return best.resultPage(best.seenCount), totalFailing
}

// SearchRuns returns a page of the matching runs in the order of lockstep.v1.SearchRuns, and the requested
// paths that have any runs.
func (s *Searcher) SearchRuns(m *lockstepv1.SearchRuns, limit int) (page ResultPage[engine.Run], jobPaths []string) {
	best, tokens := topMatches[engine.Run]{page: pageRange{int(m.GetSkip()), limit}}, slices.Sorted(slices.Values(m.GetTokens()))
	for _, path := range slices.Compact(slices.Sorted(slices.Values(m.GetPaths()))) {
		hasRuns := false
		for run := range s.View.Runs(path, "" /* afterPath */, "" /* afterID */) {
			if run.Path != path {
				break
			}
			s.OnRecordScanned()
			hasRuns = true
			if len(tokens) == 0 {
				started, _ := time.Parse(time.RFC3339, run.StartTime) // it only breaks ties
				best.addCandidate(run, sortKey{-int64(run.Token), -started.UnixMilli(), -int64(best.seenCount)})
			} else if _, found := slices.BinarySearch(tokens, uint64(run.Token)); found {
				best.addCandidate(run, sortKey{failuresFirst(&run), -int64(run.Token)})
			}
		}
		if hasRuns {
			jobPaths = append(jobPaths, path)
		}
	}
	return best.resultPage(best.seenCount), jobPaths
}
