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

// pruneBatch is the number of scheduled runs that the server deletes per request, and the number of
// named runs that Prune deletes concurrently.
const pruneBatch = 100

// PruneOptions selects what [Prune] deletes in addition to scheduled runs.
type PruneOptions struct {
	// Named also deletes named runs. Their IDs can then run again.
	Named bool
	// Floor also deletes the job's floor. All scheduled times without a record can then run again.
	Floor bool
}

// Pruned is the result of [Prune].
type Pruned struct {
	// Deleted is the number of deleted runs. Running and Named count the runs that were kept.
	Deleted, Running, Named int
	// Floor is the job's remaining floor, as in [Status].
	Floor string
}

// Prune deletes the scheduled runs of the job at path, and raises its floor so that those times cannot
// run again. It keeps a run in progress, and does not affect jobs below path.
//
// It requires the read and force permissions, and returns the errors from [List] and [Delete]. A long
// history takes several requests. After an error, it is safe to call Prune again.
func Prune(ctx context.Context, c *client.Client, path string, o PruneOptions) (Pruned, error) {
	var result Pruned
	var scheduled, named []*lockstepv1.Run
	for run, err := range clientapi.Of(c).ListRuns(ctx, path, nil /* opts */).All() {
		if err != nil {
			return Pruned{}, err
		}
		if run.GetPath() != path {
			break
		}
		switch id := run.GetId(); {
		case states[run.GetState()] == Running:
			result.Running++
		case timeOf(id).UTC().Format(time.RFC3339Nano) == id:
			scheduled = append(scheduled, run)
		case o.Named:
			named = append(named, run)
		default:
			result.Named++
		}
	}
	for batch := range slices.Chunk(scheduled, pruneBatch) {
		if err := sendDelete(ctx, c, &lockstepv1.DeleteRun{Path: path, Id: batch[len(batch)-1].GetId(), Prune: true}); err != nil {
			return Pruned{}, err
		}
	}
	for batch := range slices.Chunk(named, pruneBatch) {
		if err := deleteAll(ctx, c, batch); err != nil {
			return Pruned{}, err
		}
	}
	result.Deleted = len(scheduled) + len(named)
	floor, err := floorOf(ctx, c, path)
	if err == nil && floor != "" && o.Floor {
		// Name the floor, so that a delayed retry cannot delete a later one.
		if err := sendDelete(ctx, c, &lockstepv1.DeleteRun{Path: path, Id: floor, ClearFloor: true}); err != nil {
			return Pruned{}, err
		}
		floor, err = floorOf(ctx, c, path)
	}
	result.Floor = floor
	return result, err
}

func floorOf(ctx context.Context, c *client.Client, path string) (string, error) {
	status, err := Get(ctx, c, path, "any") // the floor does not depend on the ID
	return status.Floor, err
}

// deleteAll deletes runs concurrently and returns the first error.
func deleteAll(ctx context.Context, c *client.Client, runs []*lockstepv1.Run) error {
	errs := make([]error, len(runs))
	var requests sync.WaitGroup
	for i, run := range runs {
		requests.Go(func() {
			errs[i] = sendDelete(ctx, c, &lockstepv1.DeleteRun{Path: run.GetPath(), Id: run.GetId(), Token: run.GetToken()})
		})
	}
	requests.Wait()
	return cmp.Or(errs...)
}
