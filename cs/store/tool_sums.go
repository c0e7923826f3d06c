package store

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// LayerSum is a short checksum of what a read at one layer of a replica returns. Equal replicas
// have equal sums, even if reconciliation has left a block in different layers.
type LayerSum struct {
	Chunk      string `json:"chunk"`
	Version    uint64 `json:"version"`
	State      string `json:"state"`
	Unverified bool   `json:"suspect"` // not cleared since a crash, or will be unverified at the next start
	Layer      uint32 `json:"layer"`
	Sum        string `json:"sum"` // the beginning of a SHA-256
}

// EmptySum is the sum of a layer through which no block is visible.
const EmptySum = "0000000000000000"

func (l LayerSum) String() string {
	unverified := ""
	if l.Unverified {
		unverified = " unverified"
	}
	return fmt.Sprintf("chunk %s layer %d version %d %s%s sum %s", l.Chunk, l.Layer, l.Version, l.State, unverified, l.Sum)
}

// Sums returns the sum of every layer in a store that is not in use, sorted by chunk. It omits the
// unreadable layers of stale replicas.
func Sums(fsys disk.FS, dir string) (sums []LayerSum, err error) {
	was, err := readState(fsys, dir)
	if err != nil {
		return nil, fmt.Errorf("cannot compute the checksums of %s: %w", dir, err)
	}
	for _, id := range slices.SortedFunc(maps.Keys(was.replicas), compareIDs) {
		rec := was.replicas[id]
		cause, open := was.activity[id]
		unverified := cause != Sound || open && !was.clean
		visible := make([]byte, rec.blocks*sha256.Size)
		for i, num := range rec.layers {
			sum, err := layerSum(fsys, dir+"/"+layerName(id, rec.file(num)), chunk.Header{ID: id, Layer: rec.file(num), Blocks: rec.blocks}, visible)
			if err != nil && rec.state == Stale { // it may have been dropped for this damage
				break
			} else if err != nil {
				return nil, fmt.Errorf("cannot compute the checksums of %s: %w", dir, chunkError(id, err))
			}
			if owner := was.gone[id.File].owner(num); i+1 == len(rec.layers) || rec.layers[i+1] > owner {
				num = owner // other replicas may have renumbered the file
			}
			sums = append(sums, LayerSum{id.String(), rec.version, rec.state.String(), unverified, num, sum})
		}
	}
	return sums, nil
}

// layerSum lays a layer over visible, which has a hash of each block below, and sums the result.
func layerSum(fsys disk.FS, name string, h chunk.Header, visible []byte) (string, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if h, err = checkHeader(f, h); err != nil {
		return "", err
	}
	codes, err := readTable(f, h, nil)
	if err != nil {
		return "", err
	}
	buf := make([]byte, chunk.BlockSize)
	for block, code := range codes {
		if code == chunk.Absent {
			continue
		}
		content := chunk.EncodeCodes(buf, codes[block:block+1])
		if chunk.HasData(code) {
			content = buf
			if _, err := f.ReadAt(content, h.DataOffset(uint32(block))); err != nil {
				return "", fmt.Errorf("block %d: %w", block, err)
			}
		}
		hash := sha256.Sum256(content)
		copy(visible[block*sha256.Size:], hash[:])
	}
	if isBlank(visible) {
		return EmptySum, nil
	}
	sum := sha256.Sum256(visible)
	return hex.EncodeToString(sum[:8]), nil
}
