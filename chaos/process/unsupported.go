//go:build unix

package process

import (
	"context"
	"time"

	"lockstep/chaos/fault"
)

// unsupportedFaults stubs out the fault.Target methods that require the simulator. See Capabilities.
type unsupportedFaults struct{}

func (unsupportedFaults) AddNonvoter(context.Context, string) error { return fault.ErrUnsupported }
func (unsupportedFaults) AddToRivalCluster(context.Context, string, string) error {
	return fault.ErrUnsupported
}
func (unsupportedFaults) SetACL(context.Context, fault.AccessList) error { return fault.ErrUnsupported }
func (unsupportedFaults) JumpWallClock(string, time.Duration) error      { return fault.ErrUnsupported }
func (unsupportedFaults) SetPreemption(string, fault.Preemption) error   { return fault.ErrUnsupported }
func (unsupportedFaults) AddVoter(context.Context, string) error         { return fault.ErrUnsupported }
func (unsupportedFaults) Demote(context.Context, string) error           { return fault.ErrUnsupported }
func (unsupportedFaults) TransferViaAdminAPI(context.Context, string) error {
	return fault.ErrUnsupported
}

func (unsupportedFaults) ReplaceMember(context.Context, string, string) error {
	return fault.ErrUnsupported
}
func (unsupportedFaults) SetAddress(context.Context, string) error       { return fault.ErrUnsupported }
func (unsupportedFaults) Promote(context.Context, string) error          { return fault.ErrUnsupported }
func (unsupportedFaults) RemoveMember(context.Context, string) error     { return fault.ErrUnsupported }
func (unsupportedFaults) Restore(fault.RestoreSpec) error                { return fault.ErrUnsupported }
func (unsupportedFaults) CorruptDisk(string) error                       { return fault.ErrUnsupported }
func (unsupportedFaults) SetDiskQuality(string, fault.DiskQuality) error { return fault.ErrUnsupported }
func (unsupportedFaults) SetClockRate(string, fault.ClockRate) error     { return fault.ErrUnsupported }
func (unsupportedFaults) Backup(context.Context) error                   { return fault.ErrUnsupported }
func (unsupportedFaults) Snapshot(context.Context, string) error         { return fault.ErrUnsupported }
func (unsupportedFaults) TransferLeadership(context.Context, string) error {
	return fault.ErrUnsupported
}

func (unsupportedFaults) RunRangeMove(context.Context, fault.RangeMove) error {
	return fault.ErrUnsupported
}
func (unsupportedFaults) IsSafeToRestore(fault.RestoreSpec) bool { return false }
