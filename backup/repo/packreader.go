package repo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"

	lru "github.com/hashicorp/golang-lru/v2"

	"pstorage/backup/objects"
)

const (
	// locateAttempts bounds how often a reader follows a pack that prunes keep rewriting.
	locateAttempts = 4
	cachedVersions = 256
	cachedNodes    = 64
)

// reader reads blobs for one operation. It is safe for concurrent use.
type reader struct {
	*Repository
	codec    codec
	versions *lru.Cache[packID, packVersion] // of packs that were rewritten
	nodes    *lru.Cache[ref, node]
	reported *lru.Cache[packID, bool] // the packs that a salvage has marked
}

// packVersion is one object of a pack.
type packVersion struct {
	key   string
	blobs []ref
}

func (r *Repository) newReader() *reader {
	return &reader{r, newCodec(r.keys), must(lru.New[packID, packVersion](cachedVersions)), must(lru.New[ref, node](cachedNodes)),
		must(lru.New[packID, bool](cachedVersions))}
}

// follows reports whether a blob is stored directly after another.
func follows(previous, next ref) bool {
	return next.pack == previous.pack && next.offset == previous.offset+previous.length
}

// fetch fills p with consecutive sealed blobs, beginning with first.
func (r *reader) fetch(ctx context.Context, first ref, p []byte) error {
	for range locateAttempts {
		key, offset := first.pack.key(), first.offset
		if version, rewritten := r.versions.Get(first.pack); rewritten {
			i := slices.IndexFunc(version.blobs, func(b ref) bool { return b.index == first.index })
			if i < 0 {
				return errLacksBlob(first.pack)
			}
			key, offset = version.key, version.blobs[i].offset
		}
		err := r.store.ReadAt(ctx, key, p, int64(offset))
		if errors.Is(err, objects.ErrSize) {
			return errAltered(first.pack)
		} else if !errors.Is(err, objects.ErrNotFound) {
			return err
		}
		version, err := r.locate(ctx, first.pack)
		if err == nil {
			r.versions.Add(first.pack, version)
		} else if !errors.Is(err, objects.ErrNotFound) {
			return err
		}
	}
	return errMissing(first.pack)
}

// locate finds a version of a pack. objects.ErrNotFound may be the result of a concurrent rewrite.
func (r *Repository) locate(ctx context.Context, id packID) (packVersion, error) {
	packs, err := r.listPacks(ctx, id.key())
	if err != nil {
		return packVersion{}, err
	}
	if len(packs[id]) == 0 {
		return packVersion{}, objects.ErrNotFound
	}
	version := packs[id][0]
	if !objects.AsOf(r.store).IsZero() { // the view may include the smaller versions of later prunes
		version = packs[id][len(packs[id])-1]
	}
	blobs, err := r.readTable(ctx, id, version)
	return packVersion{version.Key, blobs}, err
}

// packVersions has the versions of each pack, the smallest first. The order is the same for every
// prune, so two of them never delete each other's choice.
type packVersions map[packID][]objects.Info

// add ignores an object that is not a pack.
func (p packVersions) add(info objects.Info) {
	if id, ok := parsePackKey(info.Key); ok {
		p[id] = append(p[id], info)
		slices.SortStableFunc(p[id], func(a, b objects.Info) int { return cmp.Compare(a.Size, b.Size) })
	}
}

func (r *Repository) listPacks(ctx context.Context, prefix string) (packVersions, error) {
	packs := packVersions{}
	for info, err := range r.store.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		packs.add(info)
	}
	return packs, nil
}

func (r *Repository) readTable(ctx context.Context, id packID, version objects.Info) ([]ref, error) {
	if version.Size < trailerSize(0) {
		return nil, errAltered(id)
	}
	tail := make([]byte, min(version.Size, maxTrailerSize))
	if err := r.store.ReadAt(ctx, version.Key, tail, version.Size-int64(len(tail))); errors.Is(err, objects.ErrSize) {
		return nil, errAltered(id)
	} else if err != nil {
		return nil, err
	}
	return r.keys.decodeTable(id, tail, version.Size)
}

// readBlob returns the verified contents of one blob, which may share memory with the buffer.
func (r *reader) readBlob(ctx context.Context, blob ref, into *blobBuffer) ([]byte, error) {
	buffer := getBuffer()
	defer buffer.release()
	if err := r.fetch(ctx, blob, buffer[:blob.length]); err != nil {
		return nil, err
	}
	data, ok := r.codec.openBlob(into, blob.digest, buffer[:blob.length])
	if !ok {
		return nil, errAltered(blob.pack)
	}
	return data, nil
}

// loadedPack is a whole pack version in memory.
type loadedPack struct {
	data   []byte
	blobs  []ref
	intact bitSet
}

func (p *loadedPack) sealed(blob ref) []byte { return p.data[blob.offset:][:blob.length] }

// loadPack reads a pack version and verifies each blob.
func (r *reader) loadPack(ctx context.Context, id packID, key string) (p loadedPack, err error) {
	if p.data, err = r.store.Get(ctx, key); errors.Is(err, objects.ErrSize) {
		return p, errAltered(id)
	} else if errors.Is(err, syscall.EIO) {
		return p, packError{id, "is unreadable because of an I/O error"}
	} else if err != nil {
		return p, err
	}
	if p.blobs, err = r.keys.decodeTable(id, p.data, int64(len(p.data))); err != nil {
		return p, err
	}
	buffer := getBuffer()
	defer buffer.release()
	for _, blob := range p.blobs {
		if _, ok := r.codec.openBlob(buffer, blob.digest, p.sealed(blob)); ok {
			p.intact.add(blob.index)
		}
	}
	return p, nil
}
