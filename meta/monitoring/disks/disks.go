// Package disks is what the leading metadata server knows of the disks of the cluster's hosts. It
// merges the reports of the daemons (package cs/smart), compares equal disks with each other, and
// turns what is wrong into conditions.
//
// # DESIGN
//
// Invariant: a warning stays until a later check of the disk finds nothing, the disk is replaced,
// or nobody has reported it for kept. So it outlasts the restart of a daemon, and the end of one
// whose disk has died.
//
// Only acknowledgments are in the Raft log: daemons repeat their reports every few seconds, so a
// new leader soon has all of them. There are no goroutines. Registry.mu guards everything, and no
// other lock is taken under it.
package disks

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/metapb"
)

const (
	// silentAfter is the age from which a report's daemon counts as gone.
	silentAfter = 15 * time.Second
	// kept is how long the disks of a daemon that is gone are still listed.
	kept = 10 * time.Minute
	// listAge is how old the merged list may be.
	listAge = time.Second
)

// Limits of what is reported. 1,000 servers with 40 disks each take about 40 MB.
const (
	MaxDisks     = 100_000 // of all reports together
	MaxPerReport = 1024
	maxDiskBytes = 4 << 10 // of the message about one disk
	maxNameBytes = 4 << 10 // of a host and a daemon together
)

// ErrLimit is the refusal of a report that is too large, or one too many.
var ErrLimit = errors.New("the disk report exceeds the limits")

// Registry has the last report of each daemon. The zero value is ready for use, from any goroutine.
type Registry struct {
	mu      sync.Mutex
	reports map[reporter]report
	count   int            // disks in reports
	merged  []*metapb.Disk // never changed: callers share it
	until   time.Time      // how long merged counts
	slow    map[place]*lag
}

type reporter struct{ host, daemon string }

type report struct {
	at        time.Time
	disks     []*metapb.Disk
	diskless  []*metapb.DiskUse
	unmounted []*metapb.UnmountedDisk
}

// place is where a disk is.
type place struct{ host, name string }

// Report keeps a daemon's report, which belongs to the Registry from then on.
func (r *Registry) Report(in *metapb.ReportDisksRequest) error {
	diskless := &metapb.Disk{Uses: in.Diskless}
	tooMany := len(in.Disks)+len(in.Unmounted) > MaxPerReport
	tooLong := len(in.Host)+len(in.Daemon) > maxNameBytes || slices.ContainsFunc(in.Unmounted, tooLarge)
	if tooMany || tooLong || slices.ContainsFunc(in.Disks, tooLarge) || tooLarge(diskless) {
		return fmt.Errorf("a report can contain at most %d disks of %d bytes each: %w", MaxPerReport, maxDiskBytes, ErrLimit)
	}
	sanitize(diskless)
	for _, d := range in.Unmounted {
		sanitize(&metapb.Disk{Uses: d.Uses})
		d.Mount, d.Reason = printable(d.Mount), printable(d.Reason)
	}
	for _, d := range in.Disks {
		d.Host, d.Slow, d.Acknowledged = in.Host, false, false
		sanitize(d)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	from := reporter{in.Host, in.Daemon}
	before := r.reports[from].disks
	if r.count-len(before)+len(in.Disks) > MaxDisks {
		return fmt.Errorf("more than %d disks: %w", MaxDisks, ErrLimit)
	}
	inherit(in.Disks, before)
	r.count += len(in.Disks) - len(before)
	if r.reports == nil {
		r.reports = map[reporter]report{}
	}
	if r.reports[from] = (report{time.Now(), in.Disks, in.Diskless, in.Unmounted}); len(in.Disks)+len(in.Diskless)+len(in.Unmounted) == 0 {
		delete(r.reports, from)
	}
	return nil
}

func tooLarge[M proto.Message](m M) bool { return proto.Size(m) > maxDiskBytes }

// sanitize replaces what would break a line or command a terminal: these texts come from firmware.
func sanitize(d *metapb.Disk) {
	texts := []*string{&d.Host, &d.Name, &d.Model, &d.Serial}
	for _, u := range d.Uses {
		texts = append(texts, &u.Kind, &u.Encryption)
	}
	if s := d.Smart; s != nil {
		texts = append(texts, &s.Error)
		for i := range s.Findings {
			texts = append(texts, &s.Findings[i])
		}
	}
	for _, text := range texts {
		*text = printable(*text)
	}
}

func printable(text string) string {
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
}

// inherit passes the results of checks on to a daemon that was restarted and has none yet. If
// its own check has failed, it inherits only a warning.
func inherit(now, before []*metapb.Disk) {
	for _, d := range now {
		i := slices.IndexFunc(before, func(b *metapb.Disk) bool { return same(b, d) })
		if i < 0 || d.Smart.GetCheckedUnix() != 0 || d.Smart.GetOff() {
			continue
		}
		if d.Smart.GetError() == "" || before[i].Smart.GetState() >= metapb.Smart_WARN {
			adopt(d, before[i])
		}
	}
}

// same tells whether two reports of a host may be about one disk.
func same(a, b *metapb.Disk) bool {
	return a.Name == b.Name && (a.Serial == b.Serial || a.Serial == "" || b.Serial == "")
}

// adopt gives a disk the result of a check in another report, if that is later than its own.
func adopt(d, other *metapb.Disk) {
	if d.Smart != nil && other.Smart.GetCheckedUnix() <= d.Smart.CheckedUnix || other.Smart == nil {
		return
	}
	d.Smart, d.Model, d.Serial = other.Smart, cmp.Or(other.Model, d.Model), cmp.Or(other.Serial, d.Serial)
}

// List returns all disks, by host and name. The caller must not change them.
func (r *Registry) List() []*metapb.Disk {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.list()
}

// list is List with r.mu held.
func (r *Registry) list() []*metapb.Disk {
	if now := time.Now(); !now.Before(r.until) {
		r.expire(now)
		r.merged, r.until = r.merge(now), now.Add(listAge)
		r.compare(now)
	}
	return r.merged
}

func (r *Registry) expire(now time.Time) {
	for from, last := range r.reports {
		if now.Sub(last.at) > kept {
			r.count -= len(last.disks)
			delete(r.reports, from)
		}
	}
}

// merge makes one entry of all reports about a disk. Two machines with one name may each have a
// disk in the same place; these differ by their serial numbers.
func (r *Registry) merge(now time.Time) (all []*metapb.Disk) {
	found := map[place][]*metapb.Disk{}
	for _, last := range slices.SortedFunc(maps.Values(r.reports), func(a, b report) int { return b.at.Compare(a.at) }) {
		silent := now.Sub(last.at) > silentAfter
		for _, d := range last.disks {
			at := place{d.Host, d.Name}
			i := slices.IndexFunc(found[at], func(f *metapb.Disk) bool { return same(f, d) })
			if i >= 0 {
				complete(found[at][i], d)
			} else if !silent || len(found[at]) == 0 { // else it was replaced
				entry := newEntry(d, silent)
				found[at], all = append(found[at], entry), append(all, entry)
			}
		}
	}
	slices.SortFunc(all, func(a, b *metapb.Disk) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), cmp.Compare(len(a.Name), len(b.Name)), strings.Compare(a.Name, b.Name), strings.Compare(a.Serial, b.Serial))
	})
	return all
}

func newEntry(d *metapb.Disk, silent bool) *metapb.Disk {
	entry := &metapb.Disk{Host: d.Host, Name: d.Name, Model: d.Model, Serial: d.Serial, Capacity: d.Capacity}
	if !silent {
		entry.Traffic = d.Traffic
	}
	complete(entry, d)
	return entry
}

// complete adds to an entry what a report says about its disk.
func complete(entry, d *metapb.Disk) {
	adopt(entry, d)
	order := func(a, b *metapb.DiskUse) int {
		return cmp.Or(strings.Compare(a.Kind, b.Kind), cmp.Compare(a.Server, b.Server))
	}
	for _, u := range d.Uses {
		if i, known := slices.BinarySearchFunc(entry.Uses, u, order); !known {
			entry.Uses = slices.Insert(entry.Uses, i, u)
		}
	}
}
