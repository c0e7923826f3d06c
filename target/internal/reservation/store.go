package reservation

import (
	"errors"
	"sync"

	"pstorage/internal/chanmutex"
)

// Store saves the State of volumes.
type Store interface {
	// Load returns the state that was saved last. It is called when a volume is opened. While it
	// fails, initiators can identify the volume but not use it.
	Load(volume [16]byte) (State, error)
	// Save returns once the state is committed durably, in the one place from which every target that
	// may serve the volume loads it. It may block. A command is answered after Save has
	// returned. If Save fails, the state may have been committed nevertheless. The next Save
	// begins from the same old state and replaces it.
	Save(volume [16]byte, s State) error
	// Durable reports whether saved state survives the process. Only then may initiators ask for that
	// (APTPL).
	Durable() bool
}

// Memory is a Store that lasts as long as the process. The zero value is empty.
type Memory struct{ states sync.Map }

// Load implements Store.
func (m *Memory) Load(volume [16]byte) (State, error) {
	found, _ := m.states.Load(volume)
	s, _ := found.(State)
	return s, nil
}

// Save implements Store.
func (m *Memory) Save(volume [16]byte, s State) error {
	m.states.Store(volume, s)
	return nil
}

// Durable implements Store.
func (m *Memory) Durable() bool { return false }

// errReplaced means that the volume was opened again, as another unit.
var errReplaced = errors.New("the volume now belongs to another logical unit")

// Guard lets only the unit that has opened a volume last replace its state. A unit whose volume has
// lost its lease, and was opened again, may still be waiting to save an older state. The store
// would accept that as the new unit's, under the new lease. The zero value is ready.
type Guard struct{ records sync.Map } // *record, by volume

type record struct {
	mu     chanmutex.Mutex // held while the state is loaded or saved
	reader *guarded
}

// ForUnit returns the store for one unit, whose first Load counts as opening the volume.
func (g *Guard) ForUnit(s Store) Store { return &guarded{Store: s, guard: g} }

type guarded struct {
	Store
	guard  *Guard
	opened sync.Once
}

func (k *guarded) lock(volume [16]byte) *record {
	found, _ := k.guard.records.LoadOrStore(volume, &record{})
	r := found.(*record)
	r.mu.Lock()
	return r
}

func (k *guarded) Load(volume [16]byte) (State, error) {
	r := k.lock(volume)
	defer r.mu.Unlock()
	k.opened.Do(func() { r.reader = k })
	return k.Store.Load(volume)
}

func (k *guarded) Save(volume [16]byte, s State) error {
	r := k.lock(volume)
	defer r.mu.Unlock()
	if r.reader != k {
		return errReplaced
	}
	return k.Store.Save(volume, s)
}

// Observer has the reservations of a volume that other front ends can open too. It equals
// forward.Observer, which says when the methods are called.
type Observer interface {
	Share()
	Refresh() (fenced bool, err error)
}
