package lint

import (
	"fmt"
	"go/ast"
	"sort"
)

// ceiling is the limit of a type's methods.
type ceiling struct {
	methods int
	// api is set if each operation or call is an exported method of the type. Those do not count.
	api bool
}

// ceilings holds the five largest types at their sizes. Lower a number when its type shrinks. Do
// not raise one: give the new subject its own type.
var ceilings = map[string]ceiling{
	"meta/fsm.txn":       {methods: 383},
	"admin.Client":       {methods: 127, api: true},
	"cs/store.Store":     {methods: 283},
	"meta/fsm.View":      {methods: 271},
	"meta/leader.Leader": {methods: 112, api: true},
}

// maxMethods is the limit for all other types.
const maxMethods = 250

// Methods counts the methods that are declared on a type.
type Methods struct{ Exported, Unexported int }

func (s *Source) countMethod(dir string, f *ast.FuncDecl) {
	var name string
	for node := range ast.Preorder(f.Recv.List[0].Type) {
		if id, is := node.(*ast.Ident); is { // type parameters follow it
			name = dir + "." + id.Name
			break
		}
	}
	m := s.Types[name]
	if f.Name.IsExported() {
		m.Exported++
	} else {
		m.Unexported++
	}
	s.Types[name] = m
}

// Overgrown returns a sentence for each type that has too many methods, sorted.
func (s *Source) Overgrown() (wrong []string) {
	for name, m := range s.Types {
		limit, listed := ceilings[name]
		if !listed {
			limit.methods = maxMethods
		}
		count, kind := m.Exported+m.Unexported, "methods"
		if limit.api {
			count, kind = m.Unexported, "unexported methods"
		}
		if count > limit.methods {
			wrong = append(wrong, fmt.Sprintf("%s has %d %s; the limit is %d, so give the new subject its own type", name, count, kind, limit.methods))
		}
	}
	sort.Strings(wrong)
	return wrong
}
