//go:build unix

package process

import (
	"context"
	"time"

	"lockstep/chaos/fault"
)

// unsupportedFaultStubs stubs out the fault.Target methods that require the simulator. See Capabilities.
type unsupportedFaultStubs struct{}

func (unsupportedFaultStubs) AddNonvoter(context.Context, string) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) AddToRivalCluster(context.Context, string, string) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) SetACL(context.Context, fault.AccessList) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) RevokeCertificate(context.Context, string) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) ReplaceCertificate(string) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) JumpWallClock(string, time.Duration) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) SetPreemption(string, fault.Preemption) error {
	return fault.ErrUnsupported
}
func (unsupportedFaultStubs) AddVoter(context.Context, string) error { return fault.ErrUnsupported }
func (unsupportedFaultStubs) Demote(context.Context, string) error   { return fault.ErrUnsupported }
func (unsupportedFaultStubs) TransferViaAdminAPI(context.Context, string) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) ReplaceMember(context.Context, string, string) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) SetAddress(context.Context, string) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) Promote(context.Context, string) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) RemoveMember(context.Context, string) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) Restore(fault.RestoreSpec) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) CorruptDisk(string, fault.DiskCorruption) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) SetDiskQuality(string, fault.DiskQuality) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) SetClockRate(string, fault.ClockRate) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) Backup(context.Context) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) Snapshot(context.Context, string) error { return fault.ErrUnsupported }

func (unsupportedFaultStubs) TransferLeadership(context.Context, string) error {
	return fault.ErrUnsupported
}

func (unsupportedFaultStubs) RunRangeMove(context.Context, fault.RangeMove) error {
	return fault.ErrUnsupported
}
func (unsupportedFaultStubs) IsSafeToRestore(fault.RestoreSpec) bool { return false }
