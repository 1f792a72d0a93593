package trafficlog

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/linearizability/history"
)

func compareRevocations(a, b history.RevokedCertificate) int {
	return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Serial, b.Serial), cmp.Compare(a.Password, b.Password))
}

// requestToHistory converts a request to its history form, omitting the session secret. Reads that are not
// checked by any oracle are recorded as CommandGetStatus.
func requestToHistory(f *lockstepv1.ClientFrame) history.Command {
	c := commandOf(f)
	c.Kind = cmp.Or(c.Kind, history.CommandGetStatus)
	switch b := f.GetBody().(type) {
	case *lockstepv1.ClientFrame_SetValue:
		c.CheckVersion = b.SetValue.IfVersion != nil
	case *lockstepv1.ClientFrame_SetAcl: // the node sorts the revocations
		c.ACL.Revoked = history.ListOf(slices.SortedStableFunc(slices.Values(c.ACL.Revoked.Items()), compareRevocations)...)
	case *lockstepv1.ClientFrame_AcquireLease:
		c.SecretHash, c.CheckVersion = SecretHash(b.AcquireLease.GetSecret()), b.AcquireLease.IfVersion != nil
	case *lockstepv1.ClientFrame_ExtendLease:
		c.SecretHash = SecretHash(b.ExtendLease.GetSecret())
	case *lockstepv1.ClientFrame_ReleaseLease:
		c.SecretHash = SecretHash(b.ReleaseLease.GetSecret())
	case *lockstepv1.ClientFrame_TakePermits:
		limits := convertEach(b.TakePermits.GetLimits(), rateLimitOf)
		for i := range limits {
			limits[i].Key = keyHash(limits[i].Key)
		}
		c.Limits = history.ListOf(limits...)
	case *lockstepv1.ClientFrame_ResetLimiter:
		c.Key = cmp.Or(b.ResetLimiter.GetKeyHash(), keyHash(c.Key+string(b.ResetLimiter.GetBinaryKey())))
	case *lockstepv1.ClientFrame_StartRun, *lockstepv1.ClientFrame_FinishRun:
		c.NonceHash = shortHash(c.NonceHash)
	}
	switch r := f.GetSetRules(); {
	case r.GetRemove():
		c.Hierarchy = history.SwitchUnset
	case r.GetHierarchy():
		c.Hierarchy = history.SwitchOn
	case r != nil && r.Hierarchy != nil:
		c.Hierarchy = history.SwitchOff
	}
	return c
}

// SecretHash returns a secret's hash as stored in the log.
func SecretHash(secret []byte) string {
	hash := sha256.Sum256(secret)
	return hex.EncodeToString(hash[:])
}

// shortHash returns the hash of a limiter key or run nonce as stored in the log.
func shortHash(text string) string { return SecretHash([]byte(text))[:32] }

// keyHash is like shortHash, but the empty key stays empty.
func keyHash(key string) string {
	if key == "" {
		return ""
	}
	return shortHash(key)
}

// responseToHistory converts a response to its history form. The view is only set for reads.
func responseToHistory(f *lockstepv1.NodeFrame) (history.Result, history.View) {
	if r := resultOf(f); r.Kind != 0 {
		return r, history.View{}
	}
	return history.Result{Kind: history.ResultView}, readResultToHistory(f)
}

func readResultToHistory(f *lockstepv1.NodeFrame) history.View {
	switch b := f.GetBody().(type) {
	case *lockstepv1.NodeFrame_SessionState:
		return sessionStateToHistoryView(b.SessionState)
	case *lockstepv1.NodeFrame_Validated:
		r := b.Validated
		v := history.View{Position: positionOf(r.GetPosition()), Linearizable: true, Held: r.GetHeld()}
		if r.GetGrant() != nil {
			v.Grants, v.Remaining = []history.Grant{grantOf(r.GetGrant())}, []time.Duration{time.Duration(r.GetHoldRemainingNs())}
		}
		return v
	case *lockstepv1.NodeFrame_LockList:
		v := readInfoToHistoryView(b.LockList.GetReadInfo(), b.LockList.GetMore())
		v.Locks = convertEach(b.LockList.GetLocks(), lockWithHolderPaths)
		return v
	case *lockstepv1.NodeFrame_LockInfo:
		v := readInfoToHistoryView(b.LockInfo.GetReadInfo(), false /* more */)
		if l := b.LockInfo.GetLock(); l != nil {
			v.Locks = []history.Lock{lockWithHolderPaths(l)}
		}
		return v
	case *lockstepv1.NodeFrame_SessionList:
		v := readInfoToHistoryView(b.SessionList.GetReadInfo(), b.SessionList.GetMore())
		v.Sessions = convertEach(b.SessionList.GetSessions(), sessionInfoOf)
		return v
	case *lockstepv1.NodeFrame_WaiterList:
		v := readInfoToHistoryView(b.WaiterList.GetReadInfo(), b.WaiterList.GetMore())
		v.Waiters = convertEach(b.WaiterList.GetWaiters(), waiterOf)
		return v
	case *lockstepv1.NodeFrame_RunInfo:
		v := readInfoToHistoryView(b.RunInfo.GetReadInfo(), false /* more */)
		v.RunID = b.RunInfo.GetId()
		v.RunFloor, v.IsRunFloorRecorded = b.RunInfo.GetFloor(), true
		if r := b.RunInfo.GetRun(); r != nil {
			v.Runs = []history.Run{runOf(r)}
		}
		return v
	case *lockstepv1.NodeFrame_RunList:
		v := readInfoToHistoryView(b.RunList.GetReadInfo(), b.RunList.GetMore())
		v.Runs = convertEach(b.RunList.GetRuns(), runOf)
		return v
	case *lockstepv1.NodeFrame_Status:
		s := b.Status
		return history.View{Node: s.GetNode(), Position: positionOf(s.GetPosition()), Staleness: -1}
	default:
		return history.View{Staleness: -1}
	}
}

// lockWithHolderPaths converts a lock and copies its path into each holder.
func lockWithHolderPaths(m *lockstepv1.Lock) history.Lock {
	l := lockOf(m)
	for i := range l.Holders {
		l.Holders[i].Path = l.Path
	}
	return l
}

func sessionStateToHistoryView(r *lockstepv1.SessionState) history.View {
	v := history.View{
		Position: positionOf(r.GetPosition()), Linearizable: true,
		Waiters: convertEach(r.GetWaiters(), waiterOf), WaitOutcomes: convertEach(r.GetWaitOutcomes(), waitOutcomeOf),
	}
	if r.GetSession() != nil {
		v.Sessions = []history.SessionInfo{sessionInfoOf(r.GetSession())}
	}
	for _, g := range r.GetGrants() {
		v.Grants = append(v.Grants, grantOf(g.GetGrant()))
		v.Remaining = append(v.Remaining, time.Duration(g.GetHoldRemainingNs()))
	}
	return v
}

func readInfoToHistoryView(info *lockstepv1.ReadInfo, more bool) history.View {
	return history.View{
		Node: info.GetNode(), Position: positionOf(info.GetPosition()), Linearizable: info.GetLinearizable(),
		Staleness: time.Duration(info.GetStalenessNs()), More: more,
	}
}

func positionOf(p *lockstepv1.Position) history.Position {
	return history.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

func convertEach[M, T any](messages []M, convert func(M) T) (converted []T) {
	for _, m := range messages {
		converted = append(converted, convert(m))
	}
	return converted
}
