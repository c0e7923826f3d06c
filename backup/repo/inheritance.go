package repo

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
)

// blocksPerListing bounds the requests with which a backup checks its packs by the volume's size,
// so that they do not grow with the repository.
const blocksPerListing = 32

// inheritance is what a new tree references of the data that other backups have uploaded. Without
// a check of it, every later backup would inherit a lost pack.
type inheritance struct {
	*checker
	own    ID
	unread [treeLevels][]ref // the nodes of each level whose children are not recorded yet
}

func (r *reader) newInheritance(own ID) *inheritance {
	return &inheritance{checker: r.newChecker(newUsage()), own: own}
}

// add reports whether a blob is inherited and was not yet recorded.
func (h *inheritance) add(blob ref) bool {
	return !blob.isZero() && blob.pack.upload != h.own && h.usage.add(blob)
}

// addChildren records the children of a node. It is safe for concurrent use.
func (h *inheritance) addChildren(n node, level int) {
	for _, e := range n {
		if h.add(e.patch.ref); h.add(e.ref) && level > 1 {
			h.mu.Lock()
			h.unread[level-1] = append(h.unread[level-1], e.ref)
			h.mu.Unlock()
		}
	}
}

// verify reads the inherited nodes, and checks the presence of the packs or, with readData, their
// contents. It marks the damaged packs, and returns the error of one.
func (h *inheritance) verify(ctx context.Context, root entry, readData bool) error {
	h.add(root.ref)
	for level := treeLevels - 1; level > 0; level-- {
		nodes := h.unread[level]
		err := inParallel(ctx, parallelRequests, len(nodes), func(ctx context.Context, i int) error {
			n, err := h.node(ctx, nodes[i])
			h.addChildren(n, level)
			return err
		})
		if err != nil {
			return err
		}
	}
	ids, listed, err := h.usage.ids(), packVersions{}, error(nil)
	if !readData {
		ids, err = h.list(ctx, listed, int(root.blocks/blocksPerListing))
	}
	if err == nil {
		err = h.checkPacks(ctx, ids, listed, func(packID) bool { return readData })
	}
	if err == nil {
		err = h.markAll(ctx, ids)
	}
	for _, d := range h.damage {
		return cmp.Or(err, d.err)
	}
	return err
}

// list lists the inherited packs with one request, and at most limit more. It returns the packs
// that these listings cover. The backups that have contributed the most packs come first.
func (h *inheritance) list(ctx context.Context, listed packVersions, limit int) (covered []packID, _ error) {
	pending := map[ID][]packID{}
	for id := range h.usage.packs {
		pending[id.upload] = append(pending[id.upload], id)
	}
	if len(pending) <= 1 {
		limit++
	} else if end, err := h.listFirstPage(ctx, listed); err != nil {
		return nil, err
	} else {
		maps.DeleteFunc(pending, func(upload ID, ids []packID) bool {
			complete := end == "" || upload.String() < end
			if complete {
				covered = append(covered, ids...)
			}
			return complete
		})
	}
	uploads := slices.SortedFunc(maps.Keys(pending), func(a, b ID) int { return len(pending[b]) - len(pending[a]) })
	err := inParallel(ctx, parallelRequests, min(len(uploads), limit), func(ctx context.Context, i int) error {
		packs, err := h.listPacks(ctx, packsDir+uploads[i].String()+"/")
		h.mu.Lock()
		defer h.mu.Unlock()
		maps.Copy(listed, packs)
		covered = append(covered, pending[uploads[i]]...)
		return err
	})
	return covered, err
}

// listFirstPage returns the ID of the first backup whose packs it has not listed completely, or
// nothing if one page has all packs of the repository.
func (h *inheritance) listFirstPage(ctx context.Context, listed packVersions) (end string, _ error) {
	count := 0
	for info, err := range h.store.List(ctx, packsDir) {
		if err != nil {
			return "", err
		}
		if count++; count > sampleSize {
			end, _, _ = strings.Cut(strings.TrimPrefix(info.Key, packsDir), "/")
			break
		}
		listed.add(info)
	}
	return end, nil
}
