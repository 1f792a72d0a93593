package transport

import (
	"runtime"
	"sync"
)

// maxResting is how many goroutines a Crew keeps while it has no work for them.
const maxResting = 16

// Crew runs tasks as the go statement does, but reuses its goroutines, whose stacks have grown already. So a stream needs no
// goroutine of its own while it is idle. Few goroutines run a burst of short tasks. A task may also block forever: while tasks
// wait, one more goroutine is always on its way.
//
// The zero Crew is ready for use, and Dismiss must follow. All methods may be called from any goroutine.
type Crew struct {
	// Yields makes a goroutine that was called let others run first. It must not change after the first task.
	Yields bool

	mu sync.Mutex
	// tasks[next:] wait.
	tasks []func()
	next  int
	// resting has a channel for each goroutine without work. called is set while one is on its way to the tasks.
	resting           []chan struct{}
	called, dismissed bool
}

// Go runs task on another goroutine. It does not block.
func (c *Crew) Go(task func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tasks = append(c.tasks, task)
	c.call()
}

// Dismiss ends the goroutines as soon as they have no work. Later tasks still run.
func (c *Crew) Dismiss() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, wake := range c.resting {
		close(wake)
	}
	c.resting, c.dismissed = nil, true
}

// call ensures that a goroutine is on its way if tasks wait.
func (c *Crew) call() {
	if c.called || len(c.tasks) == 0 {
		return
	}
	c.called = true
	if last := len(c.resting) - 1; last >= 0 {
		c.resting[last] <- struct{}{}
		c.resting = c.resting[:last]
	} else {
		go c.work()
	}
}

func (c *Crew) work() {
	wake := make(chan struct{}, 1)
	for called := true; called; _, called = <-wake {
		if c.Yields {
			runtime.Gosched()
		}
		c.mu.Lock()
		c.called = false
		for len(c.tasks) > 0 {
			task := c.take()
			c.call()
			c.mu.Unlock()
			task()
			c.mu.Lock()
		}
		if c.dismissed || len(c.resting) == maxResting {
			close(wake)
		} else {
			c.resting = append(c.resting, wake)
		}
		c.mu.Unlock()
	}
}

// take removes the oldest task. After the last one, tasks is empty.
func (c *Crew) take() func() {
	task := c.tasks[c.next]
	c.next++
	if 2*c.next >= len(c.tasks) {
		left := copy(c.tasks, c.tasks[c.next:])
		clear(c.tasks[left:])
		c.tasks, c.next = c.tasks[:left], 0
	}
	return task
}
