package print

import (
	"io"

	"pstorage/admin/size"
)

// Survey is the space that a volume uses. Shared is the part that its snapshots have too.
type Survey struct {
	Name      string `json:"name"`
	Size      int64  `json:"size"`
	Data      int64  `json:"data"`      // bytes of the current contents, without zeros
	Unique    int64  `json:"unique"`    // the part that was written since the newest snapshot
	Shared    int64  `json:"shared"`    // the rest
	Snapshots int64  `json:"snapshots"` // older data that only snapshots keep, without data that belongs to another volume
	Replicas  uint32 `json:"replicas"`
	Space     int64  `json:"space"` // on all replicas
}

// SurveyTable writes the output of stat for volumes.
func SurveyTable(w io.Writer, all []Survey) error {
	rows := make([][]string, 0, len(all))
	for _, s := range all {
		row := []string{s.Name}
		for _, n := range []int64{s.Size, s.Data, s.Unique, s.Shared, s.Snapshots, s.Space} {
			row = append(row, size.Format(uint64(n)))
		}
		rows = append(rows, row)
	}
	return Table(w, []string{"VOLUME", ">SIZE", ">DATA", ">UNIQUE", ">SHARED", ">SNAPSHOTS", ">SPACE"}, rows)
}
