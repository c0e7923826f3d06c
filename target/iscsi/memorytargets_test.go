package iscsi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"pstorage/blockstore/block"
)

// MemoryTargets stores targets as long as the process lives.
type MemoryTargets struct {
	mu   sync.Mutex
	list []TargetInfo // sorted by name
}

// NewMemoryTargets returns a registry with the targets given.
func NewMemoryTargets(targets ...TargetInfo) (*MemoryTargets, error) {
	m := &MemoryTargets{}
	for _, t := range targets {
		if err := m.Put(t); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m *MemoryTargets) find(name string) (int, bool) {
	return slices.BinarySearchFunc(m.list, strings.ToLower(name), func(t TargetInfo, name string) int { return strings.Compare(t.Name, name) })
}

// Put adds or replaces a target. If a server serves the target, call Server.Changed afterwards.
func (m *MemoryTargets) Put(t TargetInfo) error {
	if err := t.Validate(); err != nil {
		return err
	}
	t.Name = strings.ToLower(t.Name)
	m.mu.Lock()
	defer m.mu.Unlock()
	i, found := m.find(t.Name)
	m.list = slices.Clone(m.list)
	if found {
		m.list[i] = t
	} else {
		m.list = slices.Insert(m.list, i, t)
	}
	return nil
}

// Remove removes a target. If a server serves the target, call Server.Changed afterwards.
func (m *MemoryTargets) Remove(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, found := m.find(name); found {
		m.list = slices.Delete(slices.Clone(m.list), i, i+1)
	}
}

// List implements Targets.
func (m *MemoryTargets) List(context.Context) ([]TargetInfo, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list, nil
}

// Lookup implements Targets.
func (m *MemoryTargets) Lookup(_ context.Context, name string) (TargetInfo, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, found := m.find(name); found {
		return m.list[i], nil
	}
	return TargetInfo{}, fmt.Errorf("target %s: %w", name, block.ErrNotFound)
}
