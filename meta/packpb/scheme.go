// Package packpb has the messages about packs, the names of shards, and the values of the
// attributes encoding and compression.
package packpb

import (
	"fmt"
	"slices"
)

// Values of the attributes, besides schemes such as "4+2". The empty string means inherited, and
// in effective attributes None.
const (
	None = "none"
	Zstd = "zstd"
)

// Limits of the attribute encoding.
const (
	MinDataShards   = 2
	MaxDataShards   = 8
	MaxParityShards = 3
)

// Scheme is the numbers of a pack's shards. The zero value means that there is no pack.
type Scheme struct{ Data, Parity int }

// Shards returns the number of all shards.
func (s Scheme) Shards() int { return s.Data + s.Parity }

func (s Scheme) String() string { return fmt.Sprintf("%d+%d", s.Data, s.Parity) }

// ParseEncoding parses the attribute encoding.
func ParseEncoding(text string) (s Scheme, err error) {
	if text == "" || text == None {
		return s, nil
	}
	if len(text) == len("4+2") && text[1] == '+' {
		s = Scheme{int(text[0]) - '0', int(text[2]) - '0'}
	}
	if s.Data < MinDataShards || s.Data > MaxDataShards || s.Parity < 1 || s.Parity > MaxParityShards {
		return Scheme{}, fmt.Errorf("must be none or K+M, such as 4+2, with %d to %d data shards and 1 to %d parity shards",
			MinDataShards, MaxDataShards, MaxParityShards)
	}
	return s, nil
}

// CheckCompression checks the attribute compression.
func CheckCompression(text string) error {
	if !slices.Contains([]string{"", None, Zstd}, text) {
		return fmt.Errorf("must be %s or %s", None, Zstd)
	}
	return nil
}

// SchemeFor returns the scheme of a volume's packs. With compression alone, a pack has as many
// copies as the volume has replicas.
func SchemeFor(encoding, compression string, replicas int) Scheme {
	s, _ := ParseEncoding(encoding)
	if s == (Scheme{}) && compression == Zstd {
		return Scheme{1, replicas - 1}
	}
	return s
}
