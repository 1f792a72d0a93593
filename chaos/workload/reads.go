package workload

import (
	"context"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/linearizability/history"
)

// runList fetches all pages of a list request, and records each page as a separate operation.
func (w *worker) runList(ctx context.Context, step *plan.List) bool {
	ctx, cancel := w.withRandomTimeout(ctx, 0)
	defer cancel()
	var options []client.ReadOption
	if step.MaxStaleness != 0 {
		options = append(options, client.ReadStale(step.MaxStaleness))
	}
	if step.PageSize > 0 {
		options = append(options, client.ReadPageSize(step.PageSize))
	}
	call := history.Call{Worker: w.name, Path: step.Prefix, MaxStaleness: step.MaxStaleness, Limit: uint32(step.PageSize)}
	switch step.Kind {
	case plan.ListKindLocks:
		call.Operation = history.OpListLocks
		return recordListPages(w, call, step.PageSize, w.client.ListLocks(ctx, step.Prefix, options...),
			func(v *history.View, l client.LockInfo) string {
				v.Locks = append(v.Locks, toHistoryLock(l))
				return l.Path
			})
	case plan.ListKindSessions:
		call.Operation, call.Path = history.OpListSessions, ""
		return recordListPages(w, call, step.PageSize, inspect.New(w.client).ListSessions(ctx, options...),
			func(v *history.View, s inspect.SessionInfo) string {
				v.Sessions = append(v.Sessions, toHistorySession(s))
				return itoa(int(s.Session))
			})
	case plan.ListKindWaiters:
		call.Operation = history.OpListWaiters
		return recordListPages(w, call, step.PageSize, w.client.ListWaiters(ctx, step.Prefix, options...),
			func(v *history.View, info client.WaiterInfo) string {
				v.Waiters = append(v.Waiters, toHistoryWaiter(info))
				return info.Path + " " + itoa(int(info.Waiter))
			})
	}
	return false
}

// recordListPages records each page of a listing. add appends a row to the view and returns its cursor.
func recordListPages[T any](w *worker, call history.Call, size int, rows *client.List[T], add func(*history.View, T) string) bool {
	if size == 0 {
		size = client.DefaultPageSize
	}
	op := w.recordCall(call)
	var page history.View
	n := 0
	for row, err := range rows.All() {
		if err != nil {
			w.recordError(op, call.Operation, err)
			return false
		}
		call.AfterPath = add(&page, row)
		n++
		if n == size && rows.ReadInfo().More {
			w.recordListPageResult(op, rows.ReadInfo(), page)
			page, n = history.View{}, 0
			op = w.recordCall(call)
		}
	}
	w.recordListPageResult(op, rows.ReadInfo(), page)
	return true
}

func (w *worker) recordListPageResult(op uint64, info client.ReadInfo, rows history.View) {
	v := toHistoryView(info)
	v.Locks = rows.Locks
	v.Sessions = rows.Sessions
	v.Waiters = rows.Waiters
	w.recordReturn(op, history.Return{Outcome: history.OutcomeOK, View: v})
}

func (w *worker) runGetStatus(ctx context.Context, step *plan.GetStatus) bool {
	address := ""
	if step.Node != "" {
		address = w.deps.NodeAddress(step.Node)
	}
	op := w.recordCall(history.Call{Worker: w.name, Operation: history.OpStatus, Path: step.Node})
	status, err := admin.New(w.client).Status(ctx, address)
	if err != nil {
		w.recordError(op, history.OpStatus, err)
		return false
	}
	w.recordReturn(op, history.Return{
		Outcome: history.OutcomeOK, View: history.View{Node: status.Node, Position: toHistoryPosition(status.Position)},
	})
	return true
}
