// Package diskprobe detects that the disk under a running server has failed, turned read-only,
// vanished or stopped responding. An idle server would not notice, and its heartbeats would keep
// the cluster from replacing it.
//
// # DESIGN
//
// Invariant: every fault is reversible, and is cleared when the disk works again. A shortage of
// space, memory or file descriptors is not a fault.
//
// Goroutines: one per Monitor, and one for the current probe, which may block forever. No locks.
package diskprobe

import (
	"errors"
	"fmt"
	"time"

	"pstorage/internal/retry"
)

const (
	// interval is the time between probes.
	interval = 5 * time.Second
	// hangSeconds is how long a probe may take.
	hangSeconds = 15
	// probation is how many consecutive probes must succeed after an error, so that a disk with
	// intermittent errors stays out of service.
	probation = 6
)

// Faults that callers distinguish from I/O errors.
var (
	ErrHangs    = errors.New("the disk is not responding")
	ErrVanished = errors.New("it was unmounted, deleted or replaced")
)

// target is a disk that can be probed. String names it in messages.
type target interface {
	fmt.Stringer
	probe() error
	close()
}

// Monitor probes the disks of one server.
type Monitor struct {
	targets []target
	changed func(fault error)
	wake    chan struct{}
	stop    chan struct{}
	done    chan struct{}

	fault     error
	remaining int // successful probes until the probation ends
}

// Start monitors the disks that hold the given files or directories, which must stay in place while
// the server runs. It calls changed with each new fault, and with nil when all disks work again.
func Start(paths []string, changed func(fault error)) (*Monitor, error) {
	var targets []target
	for _, path := range paths {
		t, err := newPathTarget(path)
		if err != nil {
			return nil, fmt.Errorf("cannot monitor the disk: %w", err)
		}
		targets = append(targets, t)
	}
	return start(targets, changed), nil
}

func start(targets []target, changed func(error)) *Monitor {
	m := &Monitor{targets: targets, changed: changed,
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(m.done)
		retry.Every(m.stop, interval, m.wake, m.probeAll)
	}()
	return m
}

// ProbeNow requests a probe ahead of the schedule. It does not block.
func (m *Monitor) ProbeNow() { retry.Wake(m.wake) }

// Close stops the monitor. It waits for a probe in progress.
func (m *Monitor) Close() {
	close(m.stop)
	<-m.done
	for _, t := range m.targets {
		t.close()
	}
}

func (m *Monitor) probeAll() {
	for _, t := range m.targets {
		if err := m.probe(t); err != nil {
			m.remaining = probation
			m.report(fmt.Errorf("%v: %w", t, err))
			return
		}
	}
	if m.remaining = max(m.remaining-1, 0); m.remaining == 0 {
		m.report(nil)
	}
}

// probe waits for one probe, and reports a hang meanwhile. It counts ticks, not elapsed time, so
// that a pause of the process is not blamed on the disk.
func (m *Monitor) probe(t target) error {
	result := make(chan error, 1)
	go func() { result <- t.probe() }()
	for range hangSeconds {
		select {
		case err := <-result:
			return err
		case <-time.After(time.Second):
		}
	}
	if m.fault == nil {
		m.report(fmt.Errorf("%v: %w", t, ErrHangs))
	}
	return <-result
}

func (m *Monitor) report(fault error) {
	if fmt.Sprint(fault) != fmt.Sprint(m.fault) {
		m.fault = fault
		m.changed(fault)
	}
}
