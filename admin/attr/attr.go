// Package attr has the table of volume attributes. Flags, NAME=VALUE arguments, help, completion,
// the console's forms, validation and the output of get-attr all come from it.
//
// The metadata servers have their own table, in meta/fsm/attribute_table.go, which does not depend
// on how values are written. "Add a volume attribute" in CONTRIBUTING.md lists every place to
// change.
package attr

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/size"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/metapb"
)

// View is the form of attributes in results. Those that are not set are empty.
type View struct {
	Replicas      string `json:"replicas,omitempty"`
	ReplicasNorm  uint32 `json:"replicas_norm,omitempty"`
	ReplicasMin   uint32 `json:"replicas_min,omitempty"`
	FailureDomain string `json:"failure_domain,omitempty"`
	ChunkSize     uint64 `json:"chunk_size,omitempty"`
	Tier          *int   `json:"tier,omitempty"`
	Encoding      string `json:"encoding,omitempty"`
	Compression   string `json:"compression,omitempty"`
	MultiAttach   *bool  `json:"multi_attach,omitempty"`
	WriteCache    *bool  `json:"write_cache,omitempty"`

	// A limit of 0 was set to none. Bandwidths are in bytes per second.
	MaxIOPS        *uint64 `json:"max_iops,omitempty"`
	MaxBandwidth   *uint64 `json:"max_bandwidth,omitempty"`
	BurstIOPS      *uint64 `json:"burst_iops,omitempty"`
	BurstBandwidth *uint64 `json:"burst_bandwidth,omitempty"`
	BurstSeconds   uint32  `json:"burst_seconds,omitempty"`

	// Trash is a time such as 24h, or off. TrashSeconds is absent if it is off.
	Trash        string `json:"trash,omitempty"`
	TrashSeconds uint32 `json:"trash_seconds,omitempty"`
}

// Attribute describes one attribute.
type Attribute struct {
	Name         string   // in NAME=VALUE, and of the flag
	Usage        string   // of the flag
	Syntax, Help string   // its line in the help of set-attr
	Label, Hint  string   // of the form field
	Example      string   // of a value, if there are no choices
	Choices      []string // all values, if they are few
	Fixed        bool     // it cannot change once a volume exists, and a clone has that of its snapshot

	parse func(text string, to *metapb.Attributes) error
	view  func(from *metapb.Attributes, to *View)
	text  func(View) string // empty: not set
}

// Table lists the attributes in the order of output.
var Table = slices.Concat(Placement, Packing, Serving, []Attribute{Trash})

// Placement lists the attributes that decide where and how data is stored.
var Placement = []Attribute{{
	Name: "replicas", Usage: "number of replicas, as `NORM[:MIN]`; writes block below MIN",
	Syntax: "NORM[:MIN]", Help: "number of replicas; writes block below MIN (3 means 3:2)",
	Label: "Replicas", Hint: "The number of replicas to keep, and the minimum that writes require.", Example: "3:2",
	parse: parseReplicas,
	view: func(a *metapb.Attributes, v *View) {
		if a.GetReplicasNorm() != 0 {
			v.ReplicasNorm, v.ReplicasMin = a.GetReplicasNorm(), a.GetReplicasMin()
			v.Replicas = fmt.Sprintf("%d:%d", v.ReplicasNorm, v.ReplicasMin)
		}
	},
	text: func(v View) string { return v.Replicas },
}, {
	Name: "failure-domain", Usage: "level at which replicas are kept apart: disk, host, rack, row or room",
	Syntax: "LEVEL", Help: "level at which replicas are kept apart: disk, host, rack, row or room",
	Label: "Failure domain", Hint: "The level at which the replicas of a chunk are kept apart.", Choices: topology.Domains,
	parse: parseDomain,
	view:  func(a *metapb.Attributes, v *View) { v.FailureDomain = a.GetFailureDomain() },
	text:  func(v View) string { return v.FailureDomain },
}, {
	Name: "chunk-size", Usage: "chunk size, a power of two from 1M to 256M",
	Syntax: "1M...256M", Help: "chunk size of new volumes; cannot be changed on an existing volume",
	Label: "Chunk size", Hint: "A power of two from 1 MiB to 256 MiB.", Example: "64M", Fixed: true,
	parse: parseChunkSize,
	view:  func(a *metapb.Attributes, v *View) { v.ChunkSize = a.GetChunkSize() },
	text: func(v View) string {
		if v.ChunkSize == 0 {
			return ""
		}
		return size.Format(v.ChunkSize)
	},
}, {
	Name: "tier", Usage: "storage tier, 0 to 3",
	Syntax: "0...3", Help: "preferred storage tier",
	Label: "Tier", Hint: "The preferred class of disks, from 0 (slowest) to 3 (fastest).", Choices: []string{"0", "1", "2", "3"},
	parse: func(text string, a *metapb.Attributes) error {
		tier, err := ParseTier(text)
		a.Tier = tier + 1 // zero means inherited
		return err
	},
	view: func(a *metapb.Attributes, v *View) {
		if a.GetTier() != 0 {
			v.Tier = new(int(a.GetTier() - 1))
		}
	},
	text: func(v View) string {
		if v.Tier == nil {
			return ""
		}
		return strconv.Itoa(*v.Tier)
	},
}}

// Limits of values, to report errors early and clearly. The metadata servers check them too.
const (
	maxReplicas  = 16
	maxTier      = 3
	minChunkSize = 1 << 20
	maxChunkSize = 256 << 20
)

// parseReplicas parses NORM or NORM:MIN. The default of MIN is half of NORM, rounded up: 1:1, 2:1,
// 3:2, 4:2, 5:3.
func parseReplicas(text string, a *metapb.Attributes) error {
	first, second, both := strings.Cut(text, ":")
	n, err := strconv.ParseUint(first, 10, 32)
	if err != nil || n < 1 || n > maxReplicas {
		return fmt.Errorf("invalid replica count %q: use NORM or NORM:MIN, with NORM from 1 to %d (for example, 3:2)", text, maxReplicas)
	}
	m := (n + 1) / 2
	if both {
		if m, err = strconv.ParseUint(second, 10, 32); err != nil || m < 1 || m > n {
			return fmt.Errorf("invalid replica count %q: MIN must be between 1 and NORM (for example, 3:2)", text)
		}
	}
	a.ReplicasNorm, a.ReplicasMin = uint32(n), uint32(m)
	return nil
}

func parseDomain(text string, a *metapb.Attributes) error {
	if !slices.Contains(topology.Domains, text) {
		return fmt.Errorf("invalid failure domain %q: must be one of %s", text, strings.Join(topology.Domains, ", "))
	}
	a.FailureDomain = text
	return nil
}

func parseChunkSize(text string, a *metapb.Attributes) (err error) {
	if a.ChunkSize, err = size.Parse(text); err != nil {
		return err
	}
	if n := a.ChunkSize; n < minChunkSize || n > maxChunkSize || bits.OnesCount64(n) != 1 {
		return fmt.Errorf("invalid chunk size %q: must be a power of two from 1 MiB to 256 MiB", text)
	}
	return nil
}

// ParseTier parses a tier, of a volume or of a chunk server.
func ParseTier(text string) (uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n > maxTier {
		return 0, fmt.Errorf("invalid tier %q: must be between 0 and %d", text, maxTier)
	}
	return uint32(n), nil
}
