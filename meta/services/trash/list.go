package trash

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// maxPage is the most entries of one reply. With the longest paths, it still fits in a message.
const maxPage = 400

// List returns a page of the trash. date and now are the same moment, the second on the request
// clock.
func List(v *fsm.View, in *metapb.ListTrashRequest, date time.Time, now time.Duration) *metapb.ListTrashReply {
	out, limit := &metapb.ListTrashReply{}, int(min(cmp.Or(in.Limit, maxPage), maxPage))
	v.EachTrashed(in.After, func(file uint64, n *fsmpb.Node) bool {
		e, t := v.DescribeTrashed(file, n), n.Trash
		if !fsm.Within(e.Path, in.Path) {
			return true
		}
		if out.More = len(out.Entries) == limit; out.More {
			return false
		}
		out.Entries = append(out.Entries, &metapb.TrashEntry{Id: t.Id, Path: e.Path, Directory: e.Directory, Uuid: e.UUID,
			Reason: metapb.TrashEntry_Reason(t.Reason), Size: n.Size, Allocated: t.Allocated, Snapshots: uint32(e.Snapshots),
			DeletedUnix: t.Deleted.GetUnix(), ExpiresUnix: date.Add(fsm.TrashDeadline(t) - now).Unix(), IsFile: fsm.IsFile(n),
			InPlace: e.InPlace != 0, Target: t.Target, Lineage: lineage(t)})
		return true
	})
	return out
}

func lineage(t *fsmpb.Trash) string {
	var ids []string
	for _, d := range t.Directories {
		ids = append(ids, strconv.FormatUint(d.Id, 10))
	}
	return strings.Join(ids, "/")
}
