package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// InheritLevel is the level at which a node's own attributes can be removed
// (SetAttributes.inherit).
const InheritLevel = 13

var errFixedChunkSize = fmt.Errorf("the chunk size of a volume cannot be changed: %w", ErrInvalid)

// withoutOwn returns the own attributes of a node without the named ones.
func withoutOwn(n *fsmpb.Node, names []string) (*fsmpb.Attributes, error) {
	a := override(n.Own, nil)
	for _, name := range names {
		switch row := attributeNamed(name); {
		case row == nil:
			return nil, fmt.Errorf("unknown attribute %q: %w", shorten(name), ErrInvalid)
		case row.group == creationGroup && !n.Directory:
			return nil, errFixedChunkSize
		default:
			row.copy(a, nil)
		}
	}
	return a, nil
}
