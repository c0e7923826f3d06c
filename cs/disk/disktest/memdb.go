package disktest

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"pstorage/cs/disk"
)

// memState is an open database on a Mem. A commit is one step of that disk, and durable.
type memState struct {
	disk *Mem
	life int // after a restart of the disk, this database is dead
	name string
	kv   *Database
}

// Database is the content of a database on a Mem. Tests may damage it while it is not in use.
type Database struct {
	mu     sync.Mutex
	Exists bool
	Values map[string][]byte
}

// Database returns the database of that name, which survives all crashes.
func (m *Mem) Database(name string) *Database {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.databases[name] == nil {
		m.databases[name] = &Database{Values: map[string][]byte{}}
	}
	return m.databases[name]
}

// OpenState implements disk.StateFS.
func (m *Mem) OpenState(name string, create bool) (disk.StateDB, error) {
	kv := m.Database(name)
	kv.mu.Lock()
	defer kv.mu.Unlock()
	switch {
	case create && kv.Exists:
		return nil, fmt.Errorf("%s: %w", name, fs.ErrExist)
	case !create && !kv.Exists:
		return nil, fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	return &memState{disk: m, life: m.Life(), name: name, kv: kv}, nil
}

// ReplaceState implements disk.StateFS.
func (m *Mem) ReplaceState(name string, entries []disk.Change) error {
	kv := m.Database(name)
	kv.mu.Lock()
	defer kv.mu.Unlock()
	return m.Do(m.Life(), name, func() {
		kv.Exists, kv.Values = true, map[string][]byte{}
		for _, e := range entries {
			kv.Values[string(e.Key)] = slices.Clone(e.Value)
		}
	})
}

func (m *memState) Load(visit func(key, value []byte) error) error {
	m.kv.mu.Lock()
	defer m.kv.mu.Unlock()
	for _, k := range slices.Sorted(maps.Keys(m.kv.Values)) {
		if err := visit([]byte(k), m.kv.Values[k]); err != nil {
			return err
		}
	}
	return nil
}

func (m *memState) Commit(changes []disk.Change) error {
	m.kv.mu.Lock()
	defer m.kv.mu.Unlock()
	return m.disk.Do(m.life, m.name, func() {
		m.kv.Exists = true
		for _, c := range changes {
			if c.Value == nil {
				delete(m.kv.Values, string(c.Key))
			} else {
				m.kv.Values[string(c.Key)] = slices.Clone(c.Value)
			}
		}
	})
}

func (m *memState) Close() error { return nil }

func (kv *Database) copy() *Database {
	kv.mu.Lock()
	defer kv.mu.Unlock()
	out := &Database{Exists: kv.Exists, Values: make(map[string][]byte, len(kv.Values))}
	for k, v := range kv.Values {
		out.Values[k] = slices.Clone(v)
	}
	return out
}
