// Package election elects one leader among many candidates, and lets everybody observe who leads.
//
// An election is a lock: its exclusive holder is the leader. The leader's proclamation, such as its
// address, is the lock's value. Only the leader can write it, and the service clears it when
// the leader's grant ends: at once after a resignation, otherwise when its session expires:
//
//	term, err := election.New(session, "/elections/scheduler").Campaign(ctx, []byte("10.0.0.7:80"))
//	if err != nil {
//		return err
//	}
//	defer term.Resign(context.WithoutCancel(ctx))
//	return schedule(term.Context())
//
// Like any holder of a lock, a leader may act only until its [Term.Context] ends. A leader that was
// suspended may still write later. Resources that must reject such writes need the leader's fencing
// token: see package lockstep/client/fence.
package election
