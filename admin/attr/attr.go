// Package attr has the table of volume attributes. Flags, NAME=VALUE arguments, help, completion,
// the console's forms, validation and the output of get-attr all come from it.
//
// To add an attribute, add a field to the messages Attributes of meta/metapb and meta/fsm/fsmpb,
// convert it in meta/leader/convert.go, check and inherit it in meta/fsm/attributes.go, and add a
// field of View and a row of Table here. AddLunRequest has fields of its own: unless the attribute
// is Fixed, pass it on in admin/lun.go and meta/targets/luns.go too.
package attr

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/size"
	"pstorage/meta/metapb"
	"pstorage/meta/topology"
)

// View is the form of attributes in results. Those that are not set are empty.
type View struct {
	Replicas      string `json:"replicas,omitempty"`
	FailureDomain string `json:"failure_domain,omitempty"`
	ChunkSize     uint64 `json:"chunk_size,omitempty"`
	Tier          *int   `json:"tier,omitempty"`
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
var Table = []Attribute{{
	Name: "replicas", Usage: "copies of the data, `NORM[:MIN]`; with fewer than MIN, writes wait",
	Syntax: "NORM[:MIN]", Help: "copies of the data; with fewer than MIN, writes wait (3 means 3:2)",
	Label: "Copies", Hint: "How many copies to keep, and how many writes need.", Example: "3:2",
	parse: parseReplicas,
	view: func(a *metapb.Attributes, v *View) {
		if a.GetReplicasNorm() != 0 {
			v.Replicas = fmt.Sprintf("%d:%d", a.GetReplicasNorm(), a.GetReplicasMin())
		}
	},
	text: func(v View) string { return v.Replicas },
}, {
	Name: "failure-domain", Usage: "what may hold one copy only: disk, host, rack, row or room",
	Syntax: "disk|host", Help: "what may hold one copy only",
	Label: "Failure domain", Hint: "What may hold only one of the copies.", Choices: topology.Domains,
	parse: parseDomain,
	view:  func(a *metapb.Attributes, v *View) { v.FailureDomain = a.GetFailureDomain() },
	text:  func(v View) string { return v.FailureDomain },
}, {
	Name: "chunk-size", Usage: "size of the pieces, 1M to 256M",
	Syntax: "1M...256M", Help: "of volumes created in a folder; fixed once a volume exists",
	Label: "Chunk size", Hint: "A power of two from 1M to 256M.", Example: "64M", Fixed: true,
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
	Syntax: "0...3", Help: "which chunk servers are preferred",
	Label: "Tier", Hint: "The kind of disks, from 0 (slow) to 3.", Choices: []string{"0", "1", "2", "3"},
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
	maxReplicas  = 64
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
		return fmt.Errorf("replicas=%s: must be NORM or NORM:MIN, NORM 1 to %d (example: 3:2)", text, maxReplicas)
	}
	m := (n + 1) / 2
	if both {
		if m, err = strconv.ParseUint(second, 10, 32); err != nil || m < 1 || m > n {
			return fmt.Errorf("replicas=%s: MIN must be between 1 and NORM (example: 3:2)", text)
		}
	}
	a.ReplicasNorm, a.ReplicasMin = uint32(n), uint32(m)
	return nil
}

func parseDomain(text string, a *metapb.Attributes) error {
	if !slices.Contains(topology.Domains, text) {
		return fmt.Errorf("failure-domain=%s: must be one of %s", text, strings.Join(topology.Domains, ", "))
	}
	a.FailureDomain = text
	return nil
}

func parseChunkSize(text string, a *metapb.Attributes) (err error) {
	if a.ChunkSize, err = size.Parse(text); err != nil {
		return err
	}
	if n := a.ChunkSize; n < minChunkSize || n > maxChunkSize || bits.OnesCount64(n) != 1 {
		return fmt.Errorf("chunk size %s: must be a power of two from 1M to 256M", text)
	}
	return nil
}

// ParseTier parses a tier, of a volume or of a chunk server.
func ParseTier(text string) (uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n > maxTier {
		return 0, fmt.Errorf("tier=%s: must be 0 to %d", text, maxTier)
	}
	return uint32(n), nil
}
