package views

import (
	"strings"

	"pstorage/internal/english"
	"pstorage/meta/metapb"
)

// Review is the result of mds-recover that awaits acceptance.
type Review struct {
	Pending       bool             `json:"pending"`
	Volumes       []DoubtfulVolume `json:"volumes"`        // the changed ones first
	More          bool             `json:"more"`           // the list is incomplete
	OrphanedPacks uint64           `json:"orphaned_packs"` // that acceptance deletes
	KeptPacks     uint64           `json:"kept_packs"`     // orphaned, but kept until their volumes are deleted
}

// DoubtfulVolume is a volume that may not have its latest data, size or name.
type DoubtfulVolume struct {
	Name    string `json:"name"`
	Doubt   string `json:"doubt"`
	Changed bool   `json:"changed"` // the chunk servers show a change that the metadata missed
}

// NewReview converts the leader's reply.
func NewReview(r *metapb.ReviewReply) Review {
	volumes := Map(r.GetVolumes(), func(v *metapb.ReviewReply_Volume) DoubtfulVolume {
		return DoubtfulVolume{strings.TrimPrefix(v.Path, "/"), english.Agree(1, v.Doubt), v.Changed}
	})
	return Review{r.GetId() != 0, volumes, r.GetMore(), r.GetOrphanedPacks(), r.GetKeptPacks()}
}
