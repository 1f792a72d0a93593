package guard

import "os"

// alarm tells the guard that the boot-time clock has reached a time. Go's timers do not count the time during
// which the machine was suspended. A nil alarm never fires.
type alarm struct {
	fd    int
	timer *os.File
	// fired receives a value each time the timer fires.
	fired chan struct{}
}

// newAlarm returns nil if the system has no such timer.
func newAlarm() *alarm {
	fd, err := newTimer()
	if err != nil {
		return nil
	}
	a := &alarm{fd: fd, timer: os.NewFile(uintptr(fd), "alarm"), fired: make(chan struct{})}
	go a.listen()
	return a
}

func (a *alarm) listen() {
	var times [8]byte
	for {
		if _, err := a.timer.Read(times[:]); err != nil {
			return
		}
		a.fired <- struct{}{}
	}
}

// set sets the time, in nanoseconds of the boot-time clock. It reports whether the alarm will fire.
func (a *alarm) set(boot int64) bool {
	return a != nil && setTimer(a.fd, max(boot, 1) /* 0 would switch it off */) == nil
}
