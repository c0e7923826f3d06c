package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// The cluster may declare a block lost, or wait for it, only if no available disk holds contents
// that it could prove to be right. Nothing writes to a trial's volume after the first fault, so no
// replica on any disk has missed a write, whether it is still a member or not.

// provablePatience covers the offline timeout, for which a crashed chunk may wait for unflushed
// writes, and the pauses between attempts.
const provablePatience = 90 * time.Second

// blockValues has the values that each block may have.
type blockValues = [sweptBlocks][]uint64

// frozenValues is a snapshot with its contents.
type frozenValues struct {
	*volumeSnapshot
	name   string
	values blockValues
}

// freeze takes a snapshot, after a flush.
func (t *trial) freeze() {
	name := fmt.Sprint("s", len(t.snapshots))
	sn := &volumeSnapshot{id: fmt.Appendf(nil, "%-13s%3s", t.v.path, name)}
	_, err := t.meta.Snapshot(context.Background(), &metapb.SnapshotRequest{Paths: []string{t.v.path}, Ids: [][]byte{sn.id}, Name: name})
	t.need(err)
	frozen := frozenValues{volumeSnapshot: sn, name: name}
	for b, values := range t.values {
		frozen.values[b] = slices.Clone(values)
	}
	t.snapshots = append(t.snapshots, frozen)
}

// checkProvable requires that the volume and its snapshots are served, unless some block is invalid
// on all available disks. A pack survives any one fault, and so must a chunk whose recovery has
// nothing left to do.
func (t *trial) checkProvable(recovered bool) {
	provable := recovered || t.packUsers() > 0 || t.allBlocksAreOnDisks()
	if err := t.readEverything(); err != nil && provable {
		t.wrong("%s: available disks hold every block, or should, but %v; the status has %v\n%s", t.name, err, t.conditions(), t.inventory())
	}
}

// checkAll requires all data, once every server is back.
func (t *trial) checkAll() {
	if err := t.readEverything(); err != nil {
		t.wrong("%s: all servers are back, but %v; the status has %v", t.name, err, t.conditions())
	}
	if t.hasFound() {
		return
	}
	t.compareReplicas()
}

// compareReplicas requires a clean scrub. One that meets a change of the members cannot finish.
func (t *trial) compareReplicas() {
	var err error
	t.within(sweepPatience, "the members stay during a scrub", func() bool {
		version := t.version()
		err = admin.ScrubError(t.scrub())
		return t.version() == version
	})
	if err != nil {
		t.wrong("%s: the scrub fails: %v", t.name, err)
	}
}

func (t *trial) version() uint64 {
	var c fsm.Chunk
	t.view(func(v *fsm.View) { v.Chunk(t.key(), &c) })
	return c.Version
}

func (t *trial) allBlocksAreOnDisks() bool {
	for _, layer := range t.layersOf(t.v.file) {
		for b := range uint32(sweptBlocks) {
			if !slices.ContainsFunc(t.servers, func(c *chunkServer) bool { return c.holdsIntact(chunkID(t.key()), layer, b) }) {
				return false
			}
		}
	}
	return true
}

// holdsIntact reports whether a running server has a complete replica, in any state, in which a
// block matches its checksum.
func (c *chunkServer) holdsIntact(id chunk.ID, layer, b uint32) bool {
	if c.store == nil {
		return false
	}
	codes := make([]uint32, 1)
	data, err := c.store.Read(id, storeapi.Access{Layer: layer, Peer: true, Former: true}, b*block.Size, block.Size, codes, nil)
	if err != nil || codes[0] == chunk.Absent || codes[0] == chunk.Lost { // every block was written
		return false
	}
	return !chunk.HasData(codes[0]) || chunk.Verify(id, b, codes[0], data)
}

// readEverything returns why the volume or a snapshot cannot be read. Wrong data is a finding.
func (t *trial) readEverything() error {
	ctx, cancel := context.WithTimeout(context.Background(), provablePatience)
	defer cancel()
	for _, sn := range t.snapshots {
		open := func() (block.Device, error) { return t.client.OpenSnapshot(ctx, t.v.path, sn.name) }
		if _, err := t.readValues(ctx, open, &sn.values); err != nil {
			return fmt.Errorf("the snapshot is not served: %w", err)
		}
	}
	open := func() (block.Device, error) {
		return t.client.Open(ctx, t.v.path, blockstore.OpenOptions{WaitLimit: provablePatience})
	}
	older, err := t.readValues(ctx, open, &t.values)
	if err != nil {
		return fmt.Errorf("the volume is not served: %w", err)
	}
	time.Sleep(2 * time.Second) // the status is cached for a second
	if older && !t.reports("writes-lost") && !t.reports("torn-blocks-kept") {
		t.wrong("%s: unflushed writes are missing without a warning", t.name)
	}
	return nil
}

// readValues reads a device until that succeeds, and reports whether a block lacks its last write.
// Each block must keep the value that it has shown.
func (t *trial) readValues(ctx context.Context, open func() (block.Device, error), want *blockValues) (older bool, _ error) {
	data, err := openAndRead(ctx, open)
	for ; err != nil && ctx.Err() == nil; data, err = openAndRead(ctx, open) {
		time.Sleep(time.Second)
	}
	if err != nil {
		return false, err
	}
	for b, allowed := range want {
		sectors, err := readSectors(data[b*block.Size:][:block.Size], int64(b)*blockSectors)
		if sectors = slices.Compact(sectors); len(sectors) != 1 || !slices.Contains(allowed, sectors[0]) {
			t.wrong("%s: block %d reads as %x (%v), want one of %x", t.name, b, sectors, err, allowed)
			break
		}
		older = older || sectors[0] != allowed[len(allowed)-1]
		want[b] = sectors
	}
	return older, nil
}

func openAndRead(ctx context.Context, open func() (block.Device, error)) ([]byte, error) {
	dev, err := open()
	if err != nil {
		return nil, err
	}
	defer dev.Close()
	read, done := blocktest.Read(0, chunkSize), make(chan struct{})
	go func() {
		defer close(done)
		blocktest.Do(dev, read)
	}()
	select {
	case <-done:
		return read.Data, read.Err
	case <-ctx.Done():
		return nil, fmt.Errorf("the read waits: %w", ctx.Err())
	}
}
