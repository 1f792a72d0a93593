package wire

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Usage translates what a principal uses.
func Usage(u engine.Usage) *lockstepv1.Usage {
	return &lockstepv1.Usage{
		Principal: u.Principal, Sessions: u.Sessions, Locks: u.Grants + u.Wanted + u.Left, Waiters: u.Waiters, Left: u.Left, Values: u.Values,
		ValueBytes: uint64(u.ValueBytes), Rules: u.Rules, Memory: uint64(u.Memory),
	}
}

// Left translates something that outlives its session.
func Left(l engine.Left, principal string) *lockstepv1.Left {
	return &lockstepv1.Left{Path: l.Path, Kind: lockstepv1.Left_Kind(l.Kind), Token: uint64(l.Token), Principal: principal}
}

// LeftAfter translates the position from which a listing continues.
func LeftAfter(l *lockstepv1.Left) engine.Left {
	return engine.Left{Path: l.GetPath(), Kind: engine.LeftKind(Small(l.GetKind())), Token: engine.Token(l.GetToken())}
}
