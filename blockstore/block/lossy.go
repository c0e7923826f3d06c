package block

import "sync"

// Lossy is a Device that may lose completed writes before a Flush covers them, and reports when
// that has happened. A Flush that covers a lost write fails with ErrLostWrites.
type Lossy interface {
	// OnLoss has f called at each loss, from any goroutine, until stop is called. f must not block.
	OnLoss(f func()) (stop func())
	// Unheard tells the device that a Flush has failed with ErrLostWrites, but its user will not
	// learn of it: the next Flush has to fail as well. A Completer may call it.
	Unheard()
	// Resumed tells the device that a user continues here who may have written through another
	// process, and not learned of losses since. If there is such a loss, the next Flush fails.
	Resumed()
}

// OnLoss calls Lossy.OnLoss. If the device is not Lossy, f is never called.
func OnLoss(d Device, f func()) (stop func()) {
	if l, ok := d.(Lossy); ok {
		return l.OnLoss(f)
	}
	return func() {}
}

// Unheard calls Lossy.Unheard if the device is Lossy.
func Unheard(d Device) {
	if l, ok := d.(Lossy); ok {
		l.Unheard()
	}
}

// Resumed calls Lossy.Resumed if the device is Lossy.
func Resumed(d Device) {
	if l, ok := d.(Lossy); ok {
		l.Resumed()
	}
}

// Watchers is the list of functions that a Lossy device calls. The zero value is empty.
type Watchers struct {
	mu   sync.Mutex
	all  map[int]func()
	last int
}

// Add has f called by Tell until stop is called.
func (w *Watchers) Add(f func()) (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == nil {
		w.all = map[int]func(){}
	}
	w.last++
	n := w.last
	w.all[n] = f
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.all, n)
	}
}

// Tell calls all watchers, with no lock held.
func (w *Watchers) Tell() {
	w.mu.Lock()
	var tell []func()
	for _, f := range w.all {
		tell = append(tell, f)
	}
	w.mu.Unlock()
	for _, f := range tell {
		f()
	}
}

// Count returns how many watchers there are.
func (w *Watchers) Count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.all)
}
