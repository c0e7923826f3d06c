package smart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
)

const (
	// CheckEvery is how often smartctl is asked about each disk.
	CheckEvery = 10 * time.Minute
	// retryInterval replaces it while smartctl cannot run.
	retryInterval = 30 * time.Second
	// reportInterval is how often the leader hears of the disks. A new leader has to know them
	// before it says in events which conditions have ended.
	reportInterval = 5 * time.Second
)

// Use is what a daemon keeps in a directory. Programs read these words, so they never change.
type Use string

// The uses of disks.
const (
	Chunks   Use = "chunks"
	Journal  Use = "journal"
	Metadata Use = "metadata"
	Cache    Use = "cache"
)

// Off is the Config.Program with which S.M.A.R.T. is not checked.
const Off = "off"

// Config of a Monitor.
type Config struct {
	Host    string // name of the machine
	Daemon  string // tells the process from others on the host, and stays when it is started again
	Program string // path of smartctl, or of a program that takes its place, or Off; empty: smartctl
	// WholeHost tells whether this daemon also watches the disks that it does not use. It is asked
	// before each report, by one goroutine. Nil: it does not.
	WholeHost func() bool
	Logger    *slog.Logger
}

// Monitor watches disks. Its methods may be called from any goroutine.
type Monitor struct {
	config   Config
	system   system
	smartctl smartctl
	changed  chan struct{} // capacity 1: there is news for the leader
	found    chan struct{} // capacity 1: there may be a disk that was never checked
	meta     atomic.Pointer[metapb.DisksClient]

	mu          sync.Mutex
	directories []directory
	disks       map[string]*disk // by name
}

// directory is one that a daemon has named.
type directory struct {
	use     *metapb.DiskUse
	devices []string // their directories in sysfs
	path    string
}

// disk is what the Monitor knows of one.
type disk struct {
	identity
	uses   []*metapb.DiskUse
	meter  activity.DiskMeter // of the goroutine that reports
	result result
	due    time.Time // of the next check
	broken error     // why the last check could not run, unless the disk just lacks support
}

// New returns a Monitor that watches nothing yet.
func New(c Config) *Monitor {
	c.Host, c.Daemon = validText(c.Host), validText(c.Daemon)
	return &Monitor{config: c, system: "/", disks: map[string]*disk{}, changed: make(chan struct{}, 1), found: make(chan struct{}, 1),
		smartctl: smartctl{program: c.Program, patience: patience, running: map[string]chan struct{}{}}}
}

// Watch adds the disks that a file or directory is on. server is the number of the server that uses
// it; 0: none. Watch does not wait for the disks.
func (m *Monitor) Watch(use Use, server uint64, path string) {
	go func() {
		path, _ := filepath.Abs(path)
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}
		number, err := deviceOf(path)
		if err != nil {
			m.config.Logger.Warn("cannot monitor disk health", "use", use, "error", err)
			return
		}
		m.add(directory{use: &metapb.DiskUse{Kind: string(use), Server: server}, devices: m.system.devicesOf(path, number), path: path})
	}()
}

func (m *Monitor) add(f directory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.directories = append(m.directories, f)
	retry.Wake(m.changed)
}

// ReportTo has the reports sent on a connection to the metadata servers.
func (m *Monitor) ReportTo(meta grpc.ClientConnInterface) {
	client := metapb.NewDisksClient(meta)
	m.meta.Store(&client)
	retry.Wake(m.changed)
}

// Run checks and reports until the context ends.
func (m *Monitor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { retry.Every(ctx.Done(), reportInterval, m.found, func() { m.checkDue(ctx) }) })
	retry.Every(ctx.Done(), reportInterval, m.changed, func() { m.report(ctx) })
	wg.Wait()
}

// report tells the leader of the disks. If that fails, the next report makes up for it.
func (m *Monitor) report(ctx context.Context) {
	m.survey()
	in, meta := &metapb.ReportDisksRequest{Host: m.config.Host, Daemon: m.config.Daemon, Disks: m.describe()}, m.meta.Load()
	if in.Diskless = m.diskless(); meta == nil || len(in.Disks)+len(in.Diskless) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportInterval)
	defer cancel()
	if _, err := (*meta).ReportDisks(ctx, in); err != nil {
		m.config.Logger.Debug("cannot send the disk health report to the leader", "error", err)
	}
}

// survey finds out which disks there are now: arrays get new members, and disks are replaced.
func (m *Monitor) survey() {
	uses := m.uses()
	present := make([]identity, 0, len(uses))
	for name := range uses {
		present = append(present, m.system.identify(name))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.disks
	m.disks = make(map[string]*disk, len(present))
	for _, id := range present {
		d := before[id.name]
		if d == nil || d.identity != id {
			d = &disk{identity: id}
			retry.Wake(m.found)
		}
		d.uses, m.disks[id.name] = uses[id.name], d
	}
}

// uses returns the disks to be watched, by name, with what they are used for.
func (m *Monitor) uses() map[string][]*metapb.DiskUse {
	m.mu.Lock()
	directories := m.directories
	m.mu.Unlock()
	uses := map[string][]*metapb.DiskUse{}
	if m.config.WholeHost != nil && m.config.WholeHost() {
		for _, name := range m.system.physical() {
			uses[name] = nil
		}
	}
	for _, f := range directories {
		use := f.describe()
		for _, device := range f.devices {
			for _, name := range disksBelow(device, 0) {
				uses[name] = append(uses[name], use)
			}
		}
	}
	return uses
}

// diskless returns the uses of the directories that are on no block device.
func (m *Monitor) diskless() (uses []*metapb.DiskUse) {
	m.mu.Lock()
	directories := m.directories
	m.mu.Unlock()
	for _, f := range directories {
		if len(f.devices) == 0 {
			uses = append(uses, f.describe())
		}
	}
	return uses
}

// describe returns the use with its encryption, which the administrator may declare at any time.
func (f directory) describe() *metapb.DiskUse {
	return &metapb.DiskUse{Kind: f.use.Kind, Server: f.use.Server, Encryption: encryptionOf(f.path, f.devices, DeclaredFile(discovery.Root()))}
}

// sorted returns the disks, those that the daemon uses first. m.mu is held.
func (m *Monitor) sorted() []*disk {
	return slices.SortedFunc(maps.Values(m.disks), func(a, b *disk) int {
		return cmp.Or(cmp.Compare(len(b.uses), len(a.uses)), strings.Compare(a.name, b.name))
	})
}

// describe returns the disks as the leader hears of them.
func (m *Monitor) describe() (out []*metapb.Disk) {
	m.mu.Lock()
	disks := m.sorted()
	for _, d := range disks {
		out = append(out, &metapb.Disk{Name: d.name, Model: cmp.Or(d.result.model, d.model), Serial: cmp.Or(d.result.serial, d.serial),
			Capacity: d.capacity, Uses: d.uses, Smart: d.result.smart})
	}
	m.mu.Unlock()
	for i, d := range disks {
		out[i].Traffic = d.meter.Traffic(time.Now(), m.system.attribute(d.name, "stat"))
	}
	return out
}

// checkDue checks the disks whose time has come.
func (m *Monitor) checkDue(ctx context.Context) {
	m.mu.Lock()
	due := slices.DeleteFunc(m.sorted(), func(d *disk) bool { return time.Now().Before(d.due) })
	m.mu.Unlock()
	for _, d := range due {
		began := time.Now()
		r, err := m.check(ctx, d.name)
		if ctx.Err() != nil {
			return
		}
		m.note(d, began, r, err)
	}
}

func (m *Monitor) check(ctx context.Context, name string) (result, error) {
	if m.config.Program == Off {
		return result{}, errOff
	}
	text, err := m.smartctl.ask(ctx, m.system.node(name))
	if err != nil {
		return result{}, err
	}
	return judge(text)
}

// note keeps the outcome of a check. If it has failed, an earlier warning stays, but a disk that
// was healthy becomes unknown: a dying disk may stop answering.
func (m *Monitor) note(d *disk, began time.Time, r result, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		r.smart.CheckedUnix = began.Unix()
	} else {
		r.smart = proto.CloneOf(cmp.Or(d.result.smart, &metapb.Smart{}))
		r.smart.Error, r.smart.Off = err.Error(), errors.Is(err, errOff)
		if r.smart.State == metapb.Smart_OK {
			r.smart.State = metapb.Smart_UNKNOWN
		}
	}
	d.result = result{cmp.Or(r.model, d.result.model), cmp.Or(r.serial, d.result.serial), r.smart}
	d.due = began.Add(CheckEvery - reportInterval) // the next look at the clock may be so much later
	if d.broken = nil; isBroken(d.name, err) {
		if d.broken = err; !errors.Is(err, errHangs) {
			d.due = began.Add(retryInterval)
		}
	}
	retry.Wake(m.changed)
}

// isBroken reports whether a check has failed for a reason that an administrator can remove.
func isBroken(disk string, err error) bool {
	if errors.Is(err, errMissing) { // virtio and loop devices would have no answer anyway
		return strings.HasPrefix(disk, "sd") || strings.HasPrefix(disk, "nvme")
	}
	_, answered := errors.AsType[noVerdict](err)
	return err != nil && !errors.Is(err, errOff) && !answered
}

// Failure returns why disks are not being checked, or nil.
func (m *Monitor) Failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.sorted() {
		if d.broken != nil {
			return fmt.Errorf("cannot check disk %s: %w", d.name, d.broken)
		}
	}
	return nil
}
