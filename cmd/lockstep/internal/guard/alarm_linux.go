package guard

import "os"

// bootTimeAlarm is a timer based on CLOCK_BOOTTIME. Unlike Go's timers, it includes time spent in system
// suspend. A nil alarm never fires.
type bootTimeAlarm struct {
	fd        int
	timerFile *os.File
	// firedCh receives a value each time the timer fires.
	firedCh chan struct{}
}

// newBootTimeAlarm returns nil if the system does not support boot-time timers.
func newBootTimeAlarm() *bootTimeAlarm {
	fd, err := newTimerFD()
	if err != nil {
		return nil
	}
	a := &bootTimeAlarm{fd: fd, timerFile: os.NewFile(uintptr(fd), "alarm"), firedCh: make(chan struct{})}
	go a.forwardTimerEvents()
	return a
}

func (a *bootTimeAlarm) forwardTimerEvents() {
	var times [8]byte
	for {
		if _, err := a.timerFile.Read(times[:]); err != nil {
			return
		}
		a.firedCh <- struct{}{}
	}
}

// arm arms the alarm to fire when CLOCK_BOOTTIME reaches boot nanoseconds. It reports whether it succeeded.
func (a *bootTimeAlarm) arm(boot int64) bool {
	return a != nil && setTimerFD(a.fd, max(boot, 1) /* 0 would switch it off */) == nil
}
