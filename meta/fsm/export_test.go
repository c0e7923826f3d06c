package fsm

import (
	"fmt"
	"maps"
	"slices"
)

// Difference names the first difference between two dumps, empty if there is none.
func Difference(a, b map[string]map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(a)) {
		for _, k := range slices.Sorted(maps.Keys(a[name])) {
			if w, ok := b[name][k]; !ok || w != a[name][k] {
				return fmt.Sprintf("%s %x: %x and %x", name, k, a[name][k], w)
			}
		}
		if len(a[name]) != len(b[name]) {
			return fmt.Sprintf("%s: %d and %d entries", name, len(a[name]), len(b[name]))
		}
	}
	return ""
}
