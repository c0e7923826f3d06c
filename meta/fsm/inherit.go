package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// InheritLevel is the level at which a node's own attributes can be removed
// (SetAttributes.inherit).
const InheritLevel = 13

var errFixedChunkSize = fmt.Errorf("the chunk size of a volume cannot be changed: %w", ErrInvalid)

// withoutOwn returns the own attributes of a node without the named ones. The names are part of the
// format.
func withoutOwn(n *fsmpb.Node, names []string) (*fsmpb.Attributes, error) {
	a := override(n.Own, nil)
	for _, name := range names {
		switch name {
		case "replicas":
			a.Norm, a.Min = 0, 0
		case "failure-domain":
			a.FailureDomain = ""
		case "chunk-size":
			if !n.Directory {
				return nil, errFixedChunkSize
			}
			a.ChunkSize = 0
		case "tier":
			a.Tier = 0
		case "encoding":
			a.Encoding = ""
		case "compression":
			a.Compression = ""
		case "multi-attach":
			a.MultiAttach = 0
		case "max-iops":
			a.MaxIops = 0
		case "max-bandwidth":
			a.MaxBandwidth = 0
		case "burst-iops":
			a.BurstIops = 0
		case "burst-bandwidth":
			a.BurstBandwidth = 0
		case "burst-seconds":
			a.BurstSeconds = 0
		case "write-cache":
			a.WriteCache = 0
		case "trash":
			a.Trash = 0
		default:
			return nil, fmt.Errorf("unknown attribute %q: %w", shorten(name), ErrInvalid)
		}
	}
	return a, nil
}
