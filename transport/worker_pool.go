package transport

import (
	"runtime"
	"sync"
)

// maxIdleWorkers is how many goroutines a WorkerPool keeps while it has no work for them.
const maxIdleWorkers = 16

// WorkerPool runs tasks as the go statement does, but reuses its goroutines, whose stacks have grown already. So a stream needs no
// goroutine of its own while it is idle. Few goroutines run a burst of short tasks. A task may also block forever: while tasks
// wait, one more goroutine is always on its way.
//
// It is a scheduler of our own, and gets no further users: use the go statement. A test in tools/repotest lists the users.
//
// The zero WorkerPool is ready for use. The caller must close it. All methods may be called from any goroutine.
type WorkerPool struct {
	// Yields makes a woken worker let other goroutines run first. It must not change after the first task.
	Yields bool

	mu sync.Mutex
	// tasks[next:] is the queue.
	tasks []func()
	next  int
	// idle has a channel for each goroutine without work. waking is set while one is on its way to the tasks.
	idle           []chan struct{}
	waking, closed bool
}

// Go runs task on another goroutine. It does not block.
func (p *WorkerPool) Go(task func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tasks = append(p.tasks, task)
	p.wakeWorker()
}

// Close ends the goroutines as soon as they have no work. Later tasks still run.
func (p *WorkerPool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, wake := range p.idle {
		close(wake)
	}
	p.idle, p.closed = nil, true
}

// wakeWorker ensures that a goroutine is on its way if tasks wait.
func (p *WorkerPool) wakeWorker() {
	if p.waking || len(p.tasks) == 0 {
		return
	}
	p.waking = true
	if last := len(p.idle) - 1; last >= 0 {
		p.idle[last] <- struct{}{}
		p.idle = p.idle[:last]
	} else {
		go p.work()
	}
}

func (p *WorkerPool) work() {
	wake := make(chan struct{}, 1)
	for waking := true; waking; _, waking = <-wake {
		if p.Yields {
			runtime.Gosched()
		}
		p.mu.Lock()
		p.waking = false
		for len(p.tasks) > 0 {
			task := p.take()
			p.wakeWorker()
			p.mu.Unlock()
			task()
			p.mu.Lock()
		}
		if p.closed || len(p.idle) == maxIdleWorkers {
			close(wake)
		} else {
			p.idle = append(p.idle, wake)
		}
		p.mu.Unlock()
	}
}

// take removes the oldest task. After the last one, tasks is empty.
func (p *WorkerPool) take() func() {
	task := p.tasks[p.next]
	p.next++
	if 2*p.next >= len(p.tasks) {
		left := copy(p.tasks, p.tasks[p.next:])
		clear(p.tasks[left:])
		p.tasks, p.next = p.tasks[:left], 0
	}
	return task
}
