package once

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// pruneBatchSize is the number of scheduled runs that the server deletes per request, and the number of
// named runs that Prune deletes concurrently.
const pruneBatchSize = 100

// PruneOptions selects what [Prune] deletes in addition to scheduled runs.
type PruneOptions struct {
	// DeleteNamed also deletes named runs. Their IDs can then run again.
	DeleteNamed bool
	// DeleteFloor also deletes the job's floor. All scheduled times without a record can then run again.
	DeleteFloor bool
}

// PruneResult is the result of [Prune].
type PruneResult struct {
	// DeletedRuns is the number of deleted runs. KeptRunning and KeptNamed count the runs that were
	// kept.
	DeletedRuns, KeptRunning, KeptNamed int
	// Floor is the job's remaining floor, as in [Status].
	Floor string
}

// Prune deletes the scheduled runs of the job at path, and raises its floor so that those times cannot
// run again. It keeps a run in progress, and does not affect jobs below path.
//
// It requires the read and force permissions, and returns the errors from [List] and [Delete]. A long
// history takes several requests. After an error, it is safe to call Prune again.
func Prune(ctx context.Context, c *client.Client, path string, o PruneOptions) (PruneResult, error) {
	var result PruneResult
	var scheduled, named []*lockstepv1.Run
	for run, err := range clientapi.Of(c).ListRuns(ctx, path, nil /* opts */).All() {
		if err != nil {
			return PruneResult{}, err
		}
		if run.GetPath() != path {
			break
		}
		switch id := run.GetId(); {
		case runStatesByProto[run.GetState()] == Running:
			result.KeptRunning++
		case parseTime(id).UTC().Format(time.RFC3339Nano) == id:
			scheduled = append(scheduled, run)
		case o.DeleteNamed:
			named = append(named, run)
		default:
			result.KeptNamed++
		}
	}
	for batch := range slices.Chunk(scheduled, pruneBatchSize) {
		if err := sendDeleteRun(ctx, c, &lockstepv1.DeleteRun{Path: path, Id: batch[len(batch)-1].GetId(), Prune: true}); err != nil {
			return PruneResult{}, err
		}
	}
	for batch := range slices.Chunk(named, pruneBatchSize) {
		if err := deleteRuns(ctx, c, batch); err != nil {
			return PruneResult{}, err
		}
	}
	result.DeletedRuns = len(scheduled) + len(named)
	floor, err := fetchRunIDFloor(ctx, c, path)
	if err == nil && floor != "" && o.DeleteFloor {
		// Name the floor, so that a delayed retry cannot delete a later one.
		if err := sendDeleteRun(ctx, c, &lockstepv1.DeleteRun{Path: path, Id: floor, ClearFloor: true}); err != nil {
			return PruneResult{}, err
		}
		floor, err = fetchRunIDFloor(ctx, c, path)
	}
	result.Floor = floor
	return result, err
}

func fetchRunIDFloor(ctx context.Context, c *client.Client, path string) (string, error) {
	status, err := Get(ctx, c, path, "any") // the floor does not depend on the ID
	return status.Floor, err
}

// deleteRuns deletes runs concurrently and returns the first error.
func deleteRuns(ctx context.Context, c *client.Client, runs []*lockstepv1.Run) error {
	errs := make([]error, len(runs))
	var requests sync.WaitGroup
	for i, run := range runs {
		requests.Go(func() {
			errs[i] = sendDeleteRun(ctx, c, &lockstepv1.DeleteRun{Path: run.GetPath(), Id: run.GetId(), Token: run.GetToken()})
		})
	}
	requests.Wait()
	return cmp.Or(errs...)
}
