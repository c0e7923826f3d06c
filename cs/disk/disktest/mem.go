// Package disktest has a disk.FS in memory, which loses or tears unsynced writes, fails, and fills
// up on demand.
package disktest

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"sort"
	"strings"
	"sync"

	"pstorage/cs/disk"
)

const (
	memPage   = 4096
	memSector = 512
	memWord   = 4 // when a process is killed during a write, each aligned word of this many bytes is old or new, as processors copy memory
)

// Op is a kind of step of a Mem.
type Op string

// The steps are all operations that change what a crash may leave, and reads.
const (
	OpCreate   Op = "create"
	OpOpen     Op = "open"
	OpRead     Op = "read"
	OpWrite    Op = "write"
	OpPunch    Op = "punch"
	OpTruncate Op = "truncate"
	OpSync     Op = "sync"
	OpAwait    Op = "await" // File.AwaitWriteBack
	OpRename   Op = "rename"
	OpRemove   Op = "remove"
	OpMkdir    Op = "mkdir"
	OpSyncDir  Op = "syncdir"
	OpCommit   Op = "commit" // a commit of the database that lies on the same disk
)

// Step describes an operation that is about to be done.
type Step struct {
	Op          Op
	Name        string
	Off, Length int64
}

func (s Step) String() string {
	switch s.Op {
	case OpRead, OpWrite, OpPunch:
		return fmt.Sprintf("%s %s %d+%d", s.Op, s.Name, s.Off, s.Length)
	}
	return string(s.Op) + " " + s.Name
}

// Mem is a file system in memory, for tests. It simulates a crash at a chosen step (Dies), or an
// error in one (Fails). Restart then shows what a new process, or the machine after a power cut,
// would find. After a power cut, each page written since its file's last sync is old, new, or torn
// between sectors. Each entry of a folder that was made or removed since the folder's last sync may
// be there or not.
type Mem struct {
	mu        sync.Mutex
	rnd       *rand.Rand
	nodes     map[string]*memNode // by clean path
	durable   map[string]*memNode // folder entries that survive a power cut; each node has its own durable content
	boot      int
	remounts  int
	capacity  int64 // bytes; 0: no limit
	used      int64
	life      int // number of restarts; files opened before the last one are dead
	steps     int
	diesAt    int
	killAt    int
	killed    func()
	dead      bool
	forgets   bool
	atomic    bool  // a power cut tears no page
	direct    bool  // WriteDirect is supported
	unit      int64 // number of pages that the file system marks as written together; 0: one
	hook      func(Step) error
	databases map[string]*Database
}

type memNode struct {
	dir     bool
	size    int64
	pages   map[int64]*memData // content that processes see
	durable map[int64]*memData
	dirty   map[int64]bool // pages written since the last sync, which a power cut may tear
	durSize int64
}

type memData [memPage]byte

// NewMem makes an empty file system. seed determines what power cuts leave.
func NewMem(seed uint64) *Mem {
	m := &Mem{rnd: rand.New(rand.NewPCG(seed, 1)), nodes: map[string]*memNode{}, durable: map[string]*memNode{},
		databases: map[string]*Database{}}
	root := newNode(true)
	m.nodes["."], m.durable["."] = root, root
	return m
}

func newNode(dir bool) *memNode {
	return &memNode{dir: dir, pages: map[int64]*memData{}, durable: map[int64]*memData{}, dirty: map[int64]bool{}}
}

func clean(name string) string {
	if c := strings.TrimPrefix(path.Clean("/"+name), "/"); c != "" {
		return c
	}
	return "."
}

// Fails sets a hook that is called before each step. If the hook returns an error, the step fails
// with it. It must not use the Mem. A failed sync forgets the pages that it should have made
// durable, as Linux does. Nil: nothing fails.
func (m *Mem) Fails(hook func(Step) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

// Dies simulates a crash in the n-th step from now (1 is the next). That step is done in part, and
// later ones fail.
func (m *Mem) Dies(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.diesAt = m.steps + n
}

// Kill simulates a crash now, between two steps.
func (m *Mem) Kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dead, m.killAt = true, 0
}

// KillIn simulates a crash before the n-th step from now (1 is the next), and calls then, which
// must not use the Mem.
func (m *Mem) KillIn(n int, then func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.killAt, m.killed = m.steps+n, then
}

// Steps returns the number of steps so far.
func (m *Mem) Steps() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.steps
}

// Limit sets the capacity in bytes; 0: no limit.
func (m *Mem) Limit(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = bytes
}

// Life returns the number of restarts so far.
func (m *Mem) Life() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.life
}

// Do makes a change of a database that lies on the same disk, as one step. It calls change, whose
// effect is durable, unless the process crashes or fails in this step, or was restarted since life.
func (m *Mem) Do(life int, name string, change func()) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if life != m.life {
		return disk.ErrDead
	}
	if _, err := m.step(Step{Op: OpCommit, Name: name}); err != nil {
		return err
	}
	change()
	return nil
}

// Forgets sets whether power cuts lose everything that was not synced, rather than a random part of
// it.
func (m *Mem) Forgets(everything bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgets = everything
}

// AtomicPages sets whether a power cut leaves each page old or new, as with 4 KiB sectors.
func (m *Mem) AtomicPages(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.atomic = on
}

// DirectWrites sets whether files support WriteDirect.
func (m *Mem) DirectWrites(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.direct = on
}

// Coarse has the file system mark this many pages together as written when one of them is.
func (m *Mem) Coarse(pages int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unit = pages
}

// Restart simulates a new start of the process, after a crash or not. If power is set, the machine
// has lost its power before, and only durable data are left, or what chance has added.
func (m *Mem) Restart(power bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.life++
	m.dead, m.diesAt, m.killAt, m.hook = false, 0, 0, nil
	if power {
		m.boot++
		m.powerCut()
	}
}

// Remount is Restart after the file system was shut down and mounted again. That loses as much as a
// power cut, but the machine keeps running.
func (m *Mem) Remount() {
	m.Restart(false)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.remounts++
	m.powerCut()
}

// step counts a step. If the process crashes in it, it returns an error and inPart, and the caller
// does a part of the operation.
func (m *Mem) step(s Step) (inPart bool, err error) {
	if m.dead {
		return false, disk.ErrDead
	}
	if m.hook != nil {
		if err := m.hook(s); err != nil {
			return false, fmt.Errorf("%s: %w", s, err)
		}
	}
	m.steps++
	if m.killAt != 0 && m.steps >= m.killAt {
		m.dead, m.killAt = true, 0
		m.killed()
		return false, disk.ErrDead
	}
	if m.diesAt != 0 && m.steps >= m.diesAt {
		m.dead = true
		return true, disk.ErrDead
	}
	return false, nil
}

func (m *Mem) powerCut() {
	after := map[string]*memNode{".": m.nodes["."]}
	names := maps.Clone(m.durable)
	maps.Copy(names, m.nodes)
	for _, name := range m.sorted(names) { // sorted, so a folder comes before its entries
		n, old := m.nodes[name], m.durable[name]
		if n != old && (m.forgets || m.rnd.IntN(2) == 0) {
			n = old // this change of the folder was not synced, and is lost
		} else if n == nil {
			continue // this removal was not synced, but survives
		}
		if n != nil && after[path.Dir(name)] != nil {
			after[name] = n
		}
	}
	m.nodes, m.durable = after, map[string]*memNode{}
	for _, name := range m.sorted(after) {
		m.durable[name] = after[name]
		if m.forgets {
			after[name].forget()
		} else {
			after[name].powerCut(m.rnd, m.atomic)
		}
	}
	m.recount()
}

func (m *Mem) sorted(nodes map[string]*memNode) []string {
	names := make([]string, 0, len(nodes))
	for name := range nodes {
		names = append(names, name)
	}
	sort.Strings(names)
	return names
}

func (n *memNode) powerCut(rnd *rand.Rand, atomic bool) {
	outcomes := 3
	if atomic {
		outcomes = 2
	}
	dirty := make([]int64, 0, len(n.dirty))
	for p := range n.dirty {
		dirty = append(dirty, p)
	}
	slices.Sort(dirty)
	for _, p := range dirty {
		switch rnd.IntN(outcomes) {
		case 0: // old
		case 1:
			n.setDurable(p, n.pages[p])
		case 2:
			n.setDurable(p, tear(rnd, n.durable[p], n.pages[p]))
		}
	}
	if n.durSize != n.size && rnd.IntN(2) == 0 {
		n.durSize = n.size
	}
	n.forget()
}

// forget drops everything that is not durable.
func (n *memNode) forget() {
	n.size, n.dirty = n.durSize, map[int64]bool{}
	n.pages = make(map[int64]*memData, len(n.durable))
	maps.Copy(n.pages, n.durable)
}

// tear mixes sectors of two versions of a page. A page that was a hole before is never torn: the
// file system marks it as written only when all of it is on the disk (File.Hole).
func tear(rnd *rand.Rand, old, new *memData) *memData {
	if old == nil {
		return new
	}
	mixed := &memData{}
	for s := 0; s < memPage; s += memSector {
		from := old
		if rnd.IntN(2) == 0 {
			from = new
		}
		if from != nil {
			copy(mixed[s:s+memSector], from[s:s+memSector])
		}
	}
	return mixed
}

func (n *memNode) setDurable(p int64, d *memData) {
	if d == nil {
		delete(n.durable, p)
		return
	}
	n.durable[p] = d
}

func (m *Mem) recount() {
	m.used = 0
	for _, n := range m.nodes {
		m.used += int64(len(n.pages)) * memPage
	}
}

func (m *Mem) lookup(name string, dir bool) (*memNode, error) {
	n := m.nodes[clean(name)]
	if n == nil || n.dir != dir {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return n, nil
}
