package workload

import (
	"context"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/linearizability/history"
)

// list fetches all pages of a list request, and records each page as a separate operation.
func (w *worker) list(ctx context.Context, a *plan.List) bool {
	ctx, cancel := w.withPatience(ctx, 0)
	defer cancel()
	var options []client.ReadOption
	if a.MaxStaleness != 0 {
		options = append(options, client.ReadStale(a.MaxStaleness))
	}
	if a.PageSize > 0 {
		options = append(options, client.ReadPageSize(a.PageSize))
	}
	call := history.Call{Worker: w.name, Path: a.Prefix, MaxStaleness: a.MaxStaleness, Limit: uint32(a.PageSize)}
	switch a.Kind {
	case plan.ListLocks:
		call.Operation = history.OpListLocks
		return pages(w, call, a.PageSize, w.client.ListLocks(ctx, a.Prefix, options...), func(v *history.View, l client.LockInfo) string {
			v.Locks = append(v.Locks, lock(l))
			return l.Path
		})
	case plan.ListSessions:
		call.Operation, call.Path = history.OpListSessions, ""
		return pages(w, call, a.PageSize, w.client.Home().ListSessions(ctx, options...), func(v *history.View, s client.SessionInfo) string {
			v.Sessions = append(v.Sessions, session(s))
			return itoa(int(s.Session))
		})
	case plan.ListWaiters:
		call.Operation = history.OpListWaiters
		return pages(w, call, a.PageSize, w.client.ListWaiters(ctx, a.Prefix, options...), func(v *history.View, q client.WaiterInfo) string {
			v.Waiters = append(v.Waiters, waiter(q))
			return q.Path + " " + itoa(int(q.Waiter))
		})
	}
	return false
}

// pages records each page of a listing. add appends a row to the view and returns its cursor.
func pages[T any](w *worker, call history.Call, size int, rows *client.List[T], add func(*history.View, T) string) bool {
	if size == 0 {
		size = client.DefaultPageSize
	}
	op := w.call(call)
	var page history.View
	n := 0
	for row, err := range rows.All() {
		if err != nil {
			w.failed(op, call.Operation, err)
			return false
		}
		call.AfterPath = add(&page, row)
		n++
		if n == size && rows.Read().More {
			w.returnPage(op, rows.Read(), page)
			page, n = history.View{}, 0
			op = w.call(call)
		}
	}
	w.returnPage(op, rows.Read(), page)
	return true
}

func (w *worker) returnPage(op uint64, info client.ReadInfo, rows history.View) {
	v := view(info)
	v.Locks = rows.Locks
	v.Sessions = rows.Sessions
	v.Waiters = rows.Waiters
	w.returned(op, history.Return{Outcome: history.OutcomeOK, View: v})
}

func (w *worker) askStatus(ctx context.Context, a *plan.GetStatus) bool {
	address := ""
	if a.Node != "" {
		address = w.deps.Address(a.Node)
	}
	op := w.call(history.Call{Worker: w.name, Operation: history.OpStatus, Path: a.Node})
	status, err := admin.New(w.client).Status(ctx, address)
	if err != nil {
		w.failed(op, history.OpStatus, err)
		return false
	}
	w.returned(op, history.Return{
		Outcome: history.OutcomeOK, View: history.View{Node: status.Node, Position: position(status.Position)},
	})
	return true
}
