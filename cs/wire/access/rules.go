package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/google/uuid"

	"pstorage/meta/metapb"
	"pstorage/meta/trust/transport"
)

// maxRules bounds the file that is read: 16,384 nodes may be revoked.
const maxRules = 1 << 20

// ErrRules: the rules cannot be understood.
var ErrRules = errors.New("cannot read the saved cluster security settings")

// Rules say how connections to chunk servers are made, and who may not make them. Part of the
// format.
type Rules struct {
	Revision uint64         `json:"revision"` // of the cluster's protection
	Mode     transport.Mode `json:"mode"`
	CRC      bool           `json:"crc,omitempty"`     // data go on without encryption once both sides have proved who they are
	Revoked  []uuid.UUID    `json:"revoked,omitempty"` // sorted by bytes

	secured []string // while the cluster is being closed: the chunk servers that understand who proves its identity
}

func compareIDs(a, b uuid.UUID) int { return bytes.Compare(a[:], b[:]) }

// RulesOf returns what the metadata servers say. It understands a mode that it does not know as the
// strictest.
func RulesOf(told *metapb.Protection) Rules {
	r := Rules{Revision: told.Revision, Mode: transport.Mode(min(told.Mode, uint32(transport.Closed))),
		CRC: told.Crc, secured: slices.Sorted(slices.Values(told.Secured))}
	for _, id := range told.Revoked {
		if id, err := uuid.FromBytes(id); err == nil {
			r.Revoked = append(r.Revoked, id)
		}
	}
	slices.SortFunc(r.Revoked, compareIDs)
	return r
}

func (r *Rules) revokes(node uuid.UUID) bool {
	_, found := slices.BinarySearchFunc(r.Revoked, node, compareIDs)
	return found
}

// same tells whether two rules agree in what is kept of them.
func (r *Rules) same(other *Rules) bool {
	return r.Revision == other.Revision && r.Mode == other.Mode && r.CRC == other.CRC && slices.Equal(r.Revoked, other.Revoked)
}

// Encode returns the rules as the file has them.
func (r Rules) Encode() ([]byte, error) { return json.MarshalIndent(r, "", "  ") }

// ParseRules reads what Encode returns. With an error, it returns the rules of a closed cluster.
func ParseRules(text []byte) (Rules, error) {
	var r Rules
	if len(text) > maxRules || json.Unmarshal(text, &r) != nil || r.Mode < transport.Open ||
		r.Mode > transport.Closed || !slices.IsSortedFunc(r.Revoked, compareIDs) {
		return Rules{Mode: transport.Closed}, ErrRules
	}
	return r, nil
}
