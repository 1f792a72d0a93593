package serve

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/protoconv"
)

// maxRunSearchTerms is the maximum number of paths, and of tokens, in a SearchRuns request.
const maxRunSearchTerms = 200

func checkRecordSearch(text string, skip uint32) error {
	if skip > maxSearchOffset {
		return fmt.Errorf("a search can skip at most %d matches: narrow it", maxSearchOffset)
	}
	return checkTextField("path to search for", text, lockpath.MaxBytes)
}

func checkListJobs(f *lockstepv1.ClientFrame) error {
	return checkRecordSearch(f.GetListJobs().GetSearch(), f.GetListJobs().GetSkip())
}

func checkListLimiters(f *lockstepv1.ClientFrame) error {
	return checkRecordSearch(f.GetListLimiters().GetSearch(), f.GetListLimiters().GetSkip())
}

func checkSearchJobRuns(f *lockstepv1.ClientFrame) error {
	m := f.GetSearchRuns()
	if max(len(m.GetPaths()), len(m.GetTokens())) > maxRunSearchTerms {
		return fmt.Errorf("too many paths or tokens: specify at most %d of each", maxRunSearchTerms)
	}
	for _, path := range m.GetPaths() {
		if err := lockpath.Validate(path); err != nil {
			return err
		}
	}
	return checkRecordSearch("" /* text */, m.GetSkip())
}

func newSearchPageBudget(limit uint32) pageBudget {
	page := newPageBudget(limit)
	page.bytesLeft = maxSearchPageBytes
	return page
}

// recordPrefix returns the prefix of a read, without a trailing slash.
func (req *request) recordPrefix() string { return cmp.Or(strings.TrimSuffix(req.readPath, "/"), "/") }

func listJobs(req *request) {
	m := req.frame.GetListJobs()
	page := newSearchPageBudget(m.GetLimit())
	found, failing := req.newSearcher().SearchJobs(req.recordPrefix(), m, page.itemsLeft)
	out := &lockstepv1.ListJobsResponse{ReadInfo: req.readView.readInfo, Total: uint64(found.TotalMatches), TotalFailing: uint64(failing)}
	for i := range found.Items {
		j := &found.Items[i]
		job := &lockstepv1.Job{Path: j.Path, TotalRuns: j.TotalRuns, FailedRuns: j.FailedRuns}
		if j.LastRun.State != 0 {
			job.LastRun = protoconv.Run(&j.LastRun)
		}
		if j.ActiveRun.State != 0 {
			job.ActiveRun = protoconv.Run(&j.ActiveRun)
		}
		if !page.tryReserve(1, proto.Size(job)) {
			break
		}
		out.Jobs = append(out.Jobs, job)
	}
	req.replyAndShareSearch(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_JobList{JobList: out}})
}

func searchJobRuns(req *request) {
	m := req.frame.GetSearchRuns()
	page := newSearchPageBudget(m.GetLimit())
	found, jobPaths := req.newSearcher().SearchRuns(m, page.itemsLeft)
	out := &lockstepv1.SearchRunsResponse{ReadInfo: req.readView.readInfo, Total: uint64(found.TotalMatches), JobPaths: jobPaths}
	for i := range found.Items {
		run := protoconv.Run(&found.Items[i])
		if !page.tryReserve(1, proto.Size(run)) {
			break
		}
		out.Runs = append(out.Runs, run)
	}
	req.replyAndShareSearch(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_RunMatches{RunMatches: out}})
}

func listLimiters(req *request) {
	m := req.frame.GetListLimiters()
	page := newSearchPageBudget(m.GetLimit())
	found := req.newSearcher().SearchLimiters(req.recordPrefix(), m, page.itemsLeft)
	out := &lockstepv1.ListLimitersResponse{ReadInfo: req.readView.readInfo, Total: uint64(found.TotalMatches)}
	for _, l := range found.Items {
		if !page.tryReserve(1, len(l.Path)) {
			break
		}
		out.Limiters = append(out.Limiters, &lockstepv1.LimiterSummary{
			Path: l.Path, PeriodMs: l.PeriodMs, Buckets: l.Buckets, Waiters: l.Waiters,
			Rate: l.BusiestBucket.Rate, PermitsInUse: l.BusiestBucket.PermitsInUse(), RefillNs: int64(l.BusiestBucket.RefillTime()),
		})
	}
	req.replyAndShareSearch(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LimiterList{LimiterList: out}})
}
