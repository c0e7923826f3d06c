package rules

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Set is a set of rules that are switched off. The zero value keeps all rules, and equal sets are
// equal values. Combine sets with With. A test panics at a set that was made with the operator |.
//
// A Set is the number of an entry in a table, so there can be any number of rules. It is an integer
// because released structs have fields of this type.
type Set uint64

var (
	all []Set

	mu    sync.RWMutex
	table [][]string // the sorted names of the rules in each set that has been made
)

// numbered returns the set with an index in the table. The upper half is the complement of the
// lower one, which no longer holds after | or & of different sets.
func numbered(index int) Set { return Set(^uint32(index))<<32 | Set(index) }

func define(name string) Set {
	rule := setOf([]string{name})
	all = append(all, rule)
	return rule
}

func setOf(names []string) Set {
	mu.Lock()
	defer mu.Unlock()
	i := slices.IndexFunc(table, func(have []string) bool { return slices.Equal(have, names) })
	if i < 0 {
		i = len(table)
		table = append(table, names)
	}
	return numbered(i)
}

func (s Set) lookup() (names []string, valid bool) {
	mu.RLock()
	defer mu.RUnlock()
	if i := int(uint32(s)); s == numbered(i) && i < len(table) {
		return table[i], true
	}
	return nil, s == 0
}

func (s Set) names() []string {
	names, valid := s.lookup()
	if !valid && testing.Testing() {
		panic("invalid set of rules: combine rules with Set.With, not with |")
	}
	return names
}

// Has reports whether a rule is switched off.
func (s Set) Has(rule Set) bool { return s != 0 && testing.Testing() && s.overlaps(rule) }

func (s Set) overlaps(other Set) bool {
	names := s.names()
	return slices.ContainsFunc(other.names(), func(name string) bool { return slices.Contains(names, name) })
}

// With returns the union of two sets.
func (s Set) With(other Set) Set {
	names := slices.Concat(s.names(), other.names())
	if len(names) == 0 {
		return 0
	}
	slices.Sort(names)
	return setOf(slices.Compact(names))
}

// All returns every rule, in order.
func All() []Set { return slices.Clone(all) }

// String returns the names of the rules, joined by "+".
func (s Set) String() string {
	if names, valid := s.lookup(); valid {
		return strings.Join(names, "+")
	}
	return fmt.Sprintf("Set(%#x)", uint64(s))
}
