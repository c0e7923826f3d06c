package shards

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTheCacheKeepsItsNewestValueEvenAboveTheLimit(t *testing.T) {
	c := Cache[string, int]{Limit: 10}
	c.Put("a", 1, 5)
	c.Put("b", 2, 5)
	c.Get("a")
	if evicted := c.Put("c", 3, 11); !slices.Equal(evicted, []int{2, 1}) {
		t.Errorf("evicted %v, want 2 and then 1", evicted)
	}
	if value, found := c.Get("c"); value != 3 || !found {
		t.Errorf("the new value is %d, %t", value, found)
	}
}

func TestTheCacheEvictsTheLeastRecentlyUsedValues(t *testing.T) {
	type entry struct{ key, value, size int }
	var model []entry // the least recently used first
	total := func() (size int) {
		for _, e := range model {
			size += e.size
		}
		return size
	}
	c, random := Cache[int, int]{Limit: 20}, rand.New(rand.NewPCG(1, 1))
	for step := 1; step <= 5000; step++ {
		key := random.IntN(10)
		var old entry
		i := slices.IndexFunc(model, func(e entry) bool { return e.key == key })
		if i >= 0 {
			old = model[i]
			model = slices.Delete(model, i, i+1)
		}
		switch random.IntN(5) {
		case 0:
			c.Delete(key)
		case 1, 2:
			if value, found := c.Get(key); value != old.value || found != (i >= 0) {
				t.Fatalf("step %d: key %d has %d, %t; want %d", step, key, value, found, old.value)
			}
			if i >= 0 {
				model = append(model, old)
			}
		default:
			size := 1 + random.IntN(10)
			var want []int
			for model = append(model, entry{key, step, size}); total() > c.Limit; model = model[1:] {
				want = append(want, model[0].value)
			}
			if evicted := c.Put(key, step, size); !slices.Equal(evicted, want) {
				t.Fatalf("step %d: evicted %v, want %v", step, evicted, want)
			}
		}
	}
}
