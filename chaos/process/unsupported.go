//go:build unix

package process

import (
	"context"
	"time"

	"lockstep/chaos/fault"
)

// unsupported stubs out the fault.Target methods that require the simulator. See Can.
type unsupported struct{}

func (unsupported) AddNonvoter(context.Context, string) error { return fault.ErrUnsupported }
func (unsupported) AddToRivalCluster(context.Context, string, string) error {
	return fault.ErrUnsupported
}
func (unsupported) SetACL(context.Context, fault.AccessList) error      { return fault.ErrUnsupported }
func (unsupported) JumpWallClock(string, time.Duration) error           { return fault.ErrUnsupported }
func (unsupported) SetPreemption(string, fault.Preemption) error        { return fault.ErrUnsupported }
func (unsupported) AddVoter(context.Context, string) error              { return fault.ErrUnsupported }
func (unsupported) Demote(context.Context, string) error                { return fault.ErrUnsupported }
func (unsupported) TransferViaAdminAPI(context.Context, string) error   { return fault.ErrUnsupported }
func (unsupported) ReplaceMember(context.Context, string, string) error { return fault.ErrUnsupported }
func (unsupported) SetAddress(context.Context, string) error            { return fault.ErrUnsupported }
func (unsupported) Promote(context.Context, string) error               { return fault.ErrUnsupported }
func (unsupported) RemoveMember(context.Context, string) error          { return fault.ErrUnsupported }
func (unsupported) Restore(fault.RestoreSpec) error                     { return fault.ErrUnsupported }
func (unsupported) CorruptDisk(string) error                            { return fault.ErrUnsupported }
func (unsupported) SetDiskQuality(string, fault.DiskQuality) error      { return fault.ErrUnsupported }
func (unsupported) SetClockRate(string, fault.ClockRate) error          { return fault.ErrUnsupported }
func (unsupported) Backup(context.Context) error                        { return fault.ErrUnsupported }
func (unsupported) Snapshot(context.Context, string) error              { return fault.ErrUnsupported }
func (unsupported) TransferLeadership(context.Context, string) error    { return fault.ErrUnsupported }
func (unsupported) RunRangeMove(context.Context, fault.RangeMove) error { return fault.ErrUnsupported }
func (unsupported) IsSafeToRestore(fault.RestoreSpec) bool              { return false }
