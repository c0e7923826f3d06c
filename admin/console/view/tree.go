package view

import (
	"slices"

	"pstorage/admin/views"
)

// maxIndent is the deepest level of branches that a tree shows as such.
const maxIndent = 6

// Node is a row of a volume's tree: a snapshot, or the volume as it is now.
type Node struct {
	views.Snapshot
	Now   bool
	Depth int // 0: on the way to the volume's present content; more: on a branch that it has left
	// Up and Down tell whether its line goes on to a newer and to an older row. Forks: it is the
	// oldest of its branch, and comes from the row below that has one level less.
	Up, Down, Forks bool
}

// Lanes returns one element for each line that passes on the left of the row.
func (n Node) Lanes() []struct{} { return make([]struct{}, min(n.Depth, maxIndent)) }

// Tree returns the rows for a volume's snapshots, which are given oldest first. The present comes
// first, and each snapshot after all that descend from it.
func Tree(snapshots []views.Snapshot) []Node {
	const root, present = "", "present"
	nodes := map[string]Node{present: {Now: true}}
	for _, s := range snapshots {
		nodes[s.UUID] = Node{Snapshot: s}
	}
	children, parents := map[string][]string{}, map[string]string{present: root}
	for _, s := range snapshots {
		if _, known := nodes[s.Parent]; known {
			parents[s.UUID] = s.Parent
		}
		children[parents[s.UUID]] = append(children[parents[s.UUID]], s.UUID)
		if s.Current {
			parents[present] = s.UUID
		}
	}
	for id := present; id != root; id = parents[id] { // the last child continues its parent's line
		others := slices.DeleteFunc(children[parents[id]], func(other string) bool { return other == id })
		children[parents[id]] = append(others, id)
	}
	var rows []Node
	var add func(parent string, depth int)
	add = func(parent string, depth int) {
		for i, id := range children[parent] {
			n := nodes[id]
			n.Depth, n.Up, n.Forks = depth, len(children[id]) > 0, i < len(children[parent])-1
			if n.Down = parent != root && !n.Forks; n.Forks {
				n.Depth++
			}
			rows = append(rows, n)
			add(id, n.Depth)
		}
	}
	add(root, 0)
	slices.Reverse(rows)
	return rows
}
