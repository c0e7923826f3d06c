// Package objectstest provides an in-memory object store for tests.
package objectstest

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/backup/objects"
)

// Memory is an objects.Store in memory. It works in virtual time (testing/synctest).
type Memory struct {
	mu      sync.Mutex
	keys    []string // sorted
	objects map[string]object
}

type object struct {
	data     []byte // never modified
	modified time.Time
}

// NewMemory returns an empty store.
func NewMemory() *Memory { return &Memory{objects: map[string]object{}} }

// Put implements objects.Store.
func (m *Memory) Put(ctx context.Context, key string, data []byte) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	if len(data) > objects.MaxSize {
		return fmt.Errorf("%s: %w", key, objects.ErrSize)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	old, exists := m.objects[key]
	switch {
	case !exists:
		m.set(key, data)
	case !bytes.Equal(old.data, data):
		return fmt.Errorf("%s: %w", key, objects.ErrExists)
	}
	return nil
}

// Replace overwrites an object with a copy of data, as damage would.
func (m *Memory) Replace(key string, data []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.set(key, data)
}

func (m *Memory) set(key string, data []byte) {
	if i, found := slices.BinarySearch(m.keys, key); !found {
		m.keys = slices.Insert(m.keys, i, key)
	}
	m.objects[key] = object{bytes.Clone(data), time.Now()}
}

// Get implements objects.Store.
func (m *Memory) Get(ctx context.Context, key string) ([]byte, error) {
	data, err := m.lookup(ctx, key)
	return bytes.Clone(data), err
}

// ReadAt implements objects.Store.
func (m *Memory) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	data, err := m.lookup(ctx, key)
	if err != nil {
		return err
	}
	if offset < 0 || offset > int64(len(data)-len(p)) {
		return fmt.Errorf("%s: %w", key, objects.ErrSize)
	}
	copy(p, data[offset:])
	return nil
}

func (m *Memory) lookup(ctx context.Context, key string) ([]byte, error) {
	if err := check(ctx, key); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	o, exists := m.objects[key]
	if !exists {
		return nil, fmt.Errorf("%s: %w", key, objects.ErrNotFound)
	}
	return o.data, nil
}

// List implements objects.Store. Like a paged listing, it may observe changes made while it runs.
func (m *Memory) List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for from := prefix; ctx.Err() == nil; {
			info, found := m.first(from)
			if !found || !strings.HasPrefix(info.Key, prefix) || !yield(info, nil) {
				return
			}
			from = info.Key + "\x00"
		}
		yield(objects.Info{}, ctx.Err())
	}
}

// first returns the first object whose key is at least from.
func (m *Memory) first(from string) (objects.Info, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i, _ := slices.BinarySearch(m.keys, from)
	if i == len(m.keys) {
		return objects.Info{}, false
	}
	o := m.objects[m.keys[i]]
	return objects.Info{Key: m.keys[i], Size: int64(len(o.data)), Modified: o.modified}, true
}

// Delete implements objects.Store.
func (m *Memory) Delete(ctx context.Context, key string) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, found := slices.BinarySearch(m.keys, key); found {
		m.keys = slices.Delete(m.keys, i, i+1)
		delete(m.objects, key)
	}
	return nil
}

// String implements objects.Store.
func (m *Memory) String() string { return "memory" }

func check(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return objects.CheckKey(key)
}
