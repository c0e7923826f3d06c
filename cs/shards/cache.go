package shards

import (
	"container/list"
	"sync"
)

// Cache keeps the values that were used last, up to a total size. Its methods may be called from
// any goroutine.
type Cache[K comparable, V any] struct {
	Limit int // bytes

	mu      sync.Mutex
	size    int
	entries map[K]*list.Element
	order   list.List // of *cached, used last first
}

type cached[K comparable, V any] struct {
	key   K
	value V
	size  int
}

// Get returns the value of a key, if the cache has one.
func (c *Cache[K, V]) Get(key K) (value V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		return value, false
	}
	c.order.MoveToFront(e)
	return e.Value.(*cached[K, V]).value, true
}

// Put sets the value of a key, and returns the values that the cache has given up for it.
func (c *Cache[K, V]) Put(key K, value V, size int) (evicted []V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[K]*list.Element{}
	}
	if e := c.entries[key]; e != nil {
		c.remove(e)
	}
	c.entries[key] = c.order.PushFront(&cached[K, V]{key, value, size})
	for c.size += size; c.size > c.Limit && c.order.Len() > 1; {
		evicted = append(evicted, c.remove(c.order.Back()))
	}
	return evicted
}

// Delete removes the value of a key, if the cache has one.
func (c *Cache[K, V]) Delete(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		c.remove(e)
	}
}

func (c *Cache[K, V]) remove(e *list.Element) V {
	old := c.order.Remove(e).(*cached[K, V])
	delete(c.entries, old.key)
	c.size -= old.size
	return old.value
}
