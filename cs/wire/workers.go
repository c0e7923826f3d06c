package wire

import (
	"slices"
	"sync"
)

// laneWorkers is the maximum number of workers for one lane.
const laneWorkers = 32

// task is work that may wait for a disk.
type task interface{ run() }

// workers runs tasks on a bounded number of goroutines, which it divides fairly among the lanes. A
// lane may start a worker while fewer than limit are running. A lane that has none may start one
// until twice as many are running, so it does not wait for a worker of a busy lane to finish.
type workers struct {
	limit int

	mu      sync.Mutex
	running int
	lanes   laneTable[workLane]
	waiting []*workLane // lanes with queued tasks, the least recently served first
}

// workLane holds the tasks of one lane.
type workLane struct {
	key     laneKey
	running int
	queue   fifo[task]
}

// submit starts or queues a task. It never waits.
func (w *workers) submit(key laneKey, t task) {
	w.mu.Lock()
	l := w.lanes.get(key)
	l.key = key
	start := w.mayStart(l)
	if start {
		l.running++
		w.running++
	} else if l.queue.push(t); l.queue.len() == 1 {
		w.waiting = append(w.waiting, l)
	}
	w.mu.Unlock()
	if start {
		go w.work(l, t)
	}
}

func (w *workers) mayStart(l *workLane) bool {
	return l.running < laneWorkers && w.running < w.limit || l.running == 0 && w.running < 2*w.limit
}

// work runs t, and then queued tasks for as long as it may.
func (w *workers) work(l *workLane, t task) {
	for t != nil {
		t.run()
		l, t = w.next(l)
	}
}

// next ends a task of the lane done. It returns a task of the waiting lane with the fewest workers,
// or nil if no task may start.
func (w *workers) next(done *workLane) (*workLane, task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	if done.running--; done.running == 0 && done.queue.len() == 0 {
		w.lanes.remove(done.key, done)
	}
	best := -1
	for i, l := range w.waiting {
		if best < 0 || l.running < w.waiting[best].running {
			best = i
		}
	}
	if best < 0 || !w.mayStart(w.waiting[best]) {
		return nil, nil
	}
	l := w.waiting[best]
	t := l.queue.pop()
	l.running++
	w.running++
	if w.waiting = slices.Delete(w.waiting, best, best+1); l.queue.len() > 0 {
		w.waiting = append(w.waiting, l)
	}
	return l, t
}
