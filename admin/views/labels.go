package views

import (
	"maps"
	"slices"
)

// Labels are the key-value pairs that users attach to a volume or snapshot.
type Labels map[string]string

// Pairs returns the labels as printable KEY=VALUE, sorted by key.
func (l Labels) Pairs() []string {
	return Map(slices.Sorted(maps.Keys(l)), func(key string) string { return Printable(key + "=" + l[key]) })
}
