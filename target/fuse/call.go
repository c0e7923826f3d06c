package fuse

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// killCheck is how often the server looks whether a process that was interrupted is being killed.
const killCheck = 200 * time.Millisecond

// call is the context of one request. It ends early only if the process that waits for the request
// is being killed. The kernel reports any signal, also those that a program handles, after which it
// does not expect a file system to have given up.
type call struct {
	context.Context
	interrupted <-chan struct{} // closed when the process gets a signal
	process     uint32

	watch    sync.Once
	mu       sync.Mutex
	killed   bool
	done     chan struct{} // closed when the process is being killed
	finished chan struct{} // closed at the end of the request, if somebody has watched it
}

// newCall returns the context of a request. The caller calls finish in the end.
func newCall(interrupted <-chan struct{}, header *fuse.InHeader) *call {
	return &call{Context: context.Background(), interrupted: interrupted, process: header.Pid}
}

// Done implements context.Context. Most requests end before anybody asks for it, so only then does
// a goroutine begin to watch the process.
func (c *call) Done() <-chan struct{} {
	c.watch.Do(func() {
		c.done, c.finished = make(chan struct{}), make(chan struct{})
		go c.awaitKill()
	})
	return c.done
}

// Err implements context.Context.
func (c *call) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.killed {
		return context.Canceled
	}
	return nil
}

func (c *call) finish() {
	c.watch.Do(func() {}) // nobody begins to watch after the end
	if c.finished != nil {
		close(c.finished)
	}
}

func (c *call) awaitKill() {
	select {
	case <-c.interrupted:
	case <-c.finished:
		return
	}
	look := time.NewTicker(killCheck)
	defer look.Stop()
	for !beingKilled(c.process) {
		select {
		case <-look.C:
		case <-c.finished:
			return
		}
	}
	c.mu.Lock()
	c.killed = true
	c.mu.Unlock()
	close(c.done)
}

// beingKilled reports whether a thread has a fatal signal pending. The kernel makes each of them a
// SIGKILL for all threads of the process.
func beingKilled(thread uint32) bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	if err != nil {
		return true // it is gone
	}
	return killPending(string(text))
}

// killPending reads the set of pending signals in a thread's status.
func killPending(status string) bool {
	const kill = 1 << (9 - 1)
	signals, err := strconv.ParseUint(statusField(status, "SigPnd"), 16, 64)
	return err == nil && signals&kill != 0
}

// statusField returns a value of /proc/PID/status, other than that of the first line.
func statusField(status, name string) string {
	_, rest, _ := strings.Cut(status, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}
