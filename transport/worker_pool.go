package transport

import (
	"runtime"
	"sync"
)

const maxIdleWorkers = 16

// WorkerPool runs tasks on reusable goroutines, which avoids regrowing their stacks and lets idle
// streams go without a goroutine. A burst of short tasks only needs a few workers. Tasks may also
// block indefinitely, because another worker is always started while tasks are queued.
//
// Do not use it in new code; use the go statement instead. A test in tools/repotest enforces this.
//
// The zero value is ready to use and must be closed. It is safe for concurrent use.
type WorkerPool struct {
	// If YieldBeforeWork is set, a worker lets other goroutines run before it starts on the queue. It
	// must not be changed after the first call to Go.
	YieldBeforeWork bool

	mu sync.Mutex
	// tasks[nextTaskIndex:] holds the tasks that are waiting to run.
	tasks         []func()
	nextTaskIndex int
	// idleWorkerChs holds each idle worker's wakeup channel. isWorkerWaking is set while one is starting
	// up.
	idleWorkerChs          []chan struct{}
	isWorkerWaking, closed bool
}

// Go runs task on another goroutine. It does not block.
func (p *WorkerPool) Go(task func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tasks = append(p.tasks, task)
	p.wakeWorker()
}

// Close makes workers exit when they become idle. Tasks submitted afterward still run.
func (p *WorkerPool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, wake := range p.idleWorkerChs {
		close(wake)
	}
	p.idleWorkerChs, p.closed = nil, true
}

// wakeWorker wakes or starts a worker if tasks are queued and none is already waking.
func (p *WorkerPool) wakeWorker() {
	if p.isWorkerWaking || len(p.tasks) == 0 {
		return
	}
	p.isWorkerWaking = true
	if last := len(p.idleWorkerChs) - 1; last >= 0 {
		p.idleWorkerChs[last] <- struct{}{}
		p.idleWorkerChs = p.idleWorkerChs[:last]
	} else {
		go p.runWorker()
	}
}

func (p *WorkerPool) runWorker() {
	wake := make(chan struct{}, 1)
	for waking := true; waking; _, waking = <-wake {
		if p.YieldBeforeWork {
			runtime.Gosched()
		}
		p.mu.Lock()
		p.isWorkerWaking = false
		for len(p.tasks) > 0 {
			task := p.popTask()
			p.wakeWorker()
			p.mu.Unlock()
			task()
			p.mu.Lock()
		}
		if p.closed || len(p.idleWorkerChs) == maxIdleWorkers {
			close(wake)
		} else {
			p.idleWorkerChs = append(p.idleWorkerChs, wake)
		}
		p.mu.Unlock()
	}
}

// popTask dequeues the oldest task. len(tasks) is zero whenever the queue is empty.
func (p *WorkerPool) popTask() func() {
	task := p.tasks[p.nextTaskIndex]
	p.nextTaskIndex++
	if 2*p.nextTaskIndex >= len(p.tasks) {
		left := copy(p.tasks, p.tasks[p.nextTaskIndex:])
		clear(p.tasks[left:])
		p.tasks, p.nextTaskIndex = p.tasks[:left], 0
	}
	return task
}
