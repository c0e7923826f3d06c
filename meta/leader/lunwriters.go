package leader

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// No program writes through a mount to a file that a started target serves (the rule LUN). A mount
// registers as a writer and then checks for targets. A target registers as starting and then checks
// for writers. So at least one finds the other.

// checkNotServed fails if the caller is a mount, and a target serves the file or is about to.
func (l *Leader) checkNotServed(f *fsm.File, caller *metapb.Client) error {
	if !caller.GetMount() {
		return nil
	}
	starting := l.opens.startingLUNs() // before the state, in which a start appears before it ends
	return l.View(func(v *fsm.View) error {
		if slices.ContainsFunc(starting, func(files *fsm.LUNFiles) bool { return v.IsLUNFile(*files, f) }) {
			return fmt.Errorf("%s: %w by a target that is starting", f.Path, fsm.ErrInUse)
		}
		return v.CheckLUNStopped(f)
	})
}

// ExcludeWriters waits up to recallTimeout until no mount has one of the files open for writing,
// and keeps mounts from opening them so until end is called.
func (l *Leader) ExcludeWriters(ctx context.Context, files fsm.LUNFiles) (end func(), err error) {
	end = l.opens.beginStart(&files)
	if err = l.awaitOpenReports(ctx, files); err == nil {
		err = l.awaitNoWriters(ctx, files)
	}
	if err != nil {
		end()
		return nil, err
	}
	return end, nil
}

// awaitOpenReports gives mounts the time to report files that they opened under an earlier leader.
func (l *Leader) awaitOpenReports(ctx context.Context, files fsm.LUNFiles) error {
	var inherited bool
	err := l.View(func(v *fsm.View) error { inherited = v.HasLUNFileUpTo(files, l.opens.inherited); return nil })
	if left := reopenTimeout - time.Since(l.opens.since); err == nil && inherited && left > 0 {
		return retry.Sleep(ctx, left)
	}
	return err
}

// awaitNoWriters has to wait even after close(2), which returns before the mount learns of it.
func (l *Leader) awaitNoWriters(ctx context.Context, files fsm.LUNFiles) error {
	ctx, cancel := context.WithTimeout(ctx, recallTimeout)
	defer cancel()
	for {
		writers, changed := l.opens.writers()
		err := l.View(func(v *fsm.View) error {
			for id, host := range writers {
				if f, err := v.File(id); err == nil && v.IsLUNFile(files, f) {
					return fmt.Errorf("%s: %w: it is open for writing in a mount on host %s; close it there", f.Path, fsm.ErrInUse, host)
				}
			}
			return nil
		})
		if err == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return err
		}
	}
}

// writers returns a host for each file that is open for writing in a mount, and a channel that is
// closed when one of them may have been closed.
func (o *openFiles) writers() (hosts map[uint64]string, changed <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	hosts, now := map[uint64]string{}, time.Now()
	for file, users := range o.users {
		for _, u := range users {
			if u.writable && now.Before(u.until) {
				hosts[file] = u.host
			}
		}
	}
	return hosts, o.changed
}

func (o *openFiles) beginStart(files *fsm.LUNFiles) (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.starting = append(o.starting, files)
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.starting = slices.DeleteFunc(o.starting, func(other *fsm.LUNFiles) bool { return other == files })
	}
}

func (o *openFiles) startingLUNs() []*fsm.LUNFiles {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.starting)
}
