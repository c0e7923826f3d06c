package repo

import (
	"bytes"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"pstorage/backup"
	"pstorage/blockstore/block"
)

// encodedBlock is a block on its way into the tree.
type encodedBlock struct {
	content
	number int64
	read   int64
	buffer *blobBuffer // nil if the block is zeros or its new blob is already stored
	sealed []byte
}

// newBlob returns the reference to the patch, if there is one, or else to the whole block. Only its
// digest is set while the blob is in the buffer.
func (b *encodedBlock) newBlob() *ref {
	if b.patch.pages != (bitSet{}) {
		return &b.patch.ref
	}
	return &b.ref
}

// prepareRead zeroes the part of data that lies beyond the end of a device. It returns a function
// that reads the rest, and that may run concurrently with others.
func (b *encodedBlock) prepareRead(d block.Device, data []byte, offset int64) func() error {
	if offset >= d.Size() { // the patch of a volume that has shrunk
		clear(data)
		return func() error { return nil }
	}
	length := min(int64(len(data)), d.Size()-offset)
	clear(data[length:])
	b.read += length
	return func() error { return backup.ReadAt(d, data[:length], offset) }
}

// encode reads what has changed in a block. old is the block at the same offset in the previous
// backup.
func (c *creation) encode(ctx context.Context, number int64, old content) (encodedBlock, error) {
	buffer := getBuffer()
	defer buffer.release()
	if changed, known := c.plan.changedPages(number); known {
		if pages, worthwhile := old.patchAfter(changed); worthwhile {
			return c.encodePatch(number, content{old.ref, patch{pages: pages}}, buffer[:0])
		}
	}
	b, data := encodedBlock{number: number}, buffer[:BlockSize]
	read := b.prepareRead(c.source.Device, data, number*BlockSize)
	if err := read(); err != nil || block.IsZero(data) {
		return b, err
	}
	pages, worthwhile, err := c.recoverPatch(ctx, old, data)
	if worthwhile {
		b.content = content{old.ref, patch{pages: pages}}
		c.seal(&b, b.patch.extract(data), old.patch.ref)
	} else if err == nil {
		c.seal(&b, data, old.ref)
	}
	return b, err
}

// recoverPatch finds the pages in which data differs from a stored block. A patched block has no
// digest, so a backup without a base would otherwise store it again. The stored block is downloaded
// only if the data still contains its patch.
func (c *creation) recoverPatch(ctx context.Context, old content, data []byte) (pages bitSet, worthwhile bool, _ error) {
	if c.source.Base != nil || old.patch.isZero() || !c.known.trusts(old.ref) || c.keys.digest(old.patch.extract(data)) != old.patch.digest {
		return pages, false, nil
	}
	stored := []storedBlock{{ref: old.ref}}
	if err := c.readRun(ctx, stored); errors.Is(err, ErrDamaged) {
		return pages, false, nil
	} else if err != nil {
		return pages, false, err
	}
	defer stored[0].buffer.release()
	for page := range pagesPerBlock {
		if !bytes.Equal(data[page*pageSize:][:pageSize], stored[0].data[page*pageSize:][:pageSize]) {
			pages.add(uint8(page))
		}
	}
	pages, worthwhile = stored[0].patchAfter(pages)
	return pages, worthwhile, nil
}

// encodePatch reads all pages of a patch from the device, so it needs no earlier patch.
func (c *creation) encodePatch(number int64, patched content, data []byte) (encodedBlock, error) {
	b := encodedBlock{number: number, content: patched}
	var reads errgroup.Group // so that each run does not cost a round trip of its own
	for first, length := range patched.patch.pages.runs() {
		run := data[len(data):][:length*pageSize]
		reads.Go(b.prepareRead(c.source.Device, run, number*BlockSize+int64(first)*pageSize))
		data = data[:len(data)+len(run)]
	}
	if err := reads.Wait(); err != nil {
		return b, err
	}
	c.seal(&b, data, ref{})
	return b, nil
}

// seal makes data the new blob of a block, unless the repository has it. same is a likely match.
func (c *creation) seal(b *encodedBlock, data []byte, same ref) {
	id := c.keys.digest(data)
	if same.digest == id && c.known.trusts(same) {
		*b.newBlob() = same
	} else if stored, found := c.known.find(id); found {
		*b.newBlob() = stored
	} else {
		b.newBlob().digest, b.buffer = id, getBuffer()
		b.sealed = c.codec.sealBlob(b.buffer[:0], id, data)
	}
}

// storeBlob adds a block's sealed blob to a pack, and completes its reference.
func (c *creation) storeBlob(packs *packWriter, b *encodedBlock) (err error) {
	if b.buffer == nil {
		return nil
	}
	defer b.buffer.release()
	blob := b.newBlob()
	if stored, found := c.known.find(blob.digest); found { // an equal one was in flight
		*blob = stored
		return nil
	}
	*blob, err = packs.add(blob.digest, b.sealed)
	c.known.add(*blob)
	return err
}
