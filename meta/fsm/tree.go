package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

func (tx *txn) create(c *fsmpb.CreateNode) (*File, error) {
	if f, err := tx.created(c.Creation); f != nil || err != nil {
		return f, err
	}
	parent, name, err := tx.checkCreate(c)
	if err != nil {
		return nil, err
	}
	tx.recount(parent, 0, c.Size)
	n := &fsmpb.Node{Parent: parent, Name: name, Directory: c.Directory, Own: override(nil, c.Attributes), Created: c.Created}
	if !c.Directory {
		n.Size, n.Layers, n.Clean = c.Size, []uint32{FirstLayer}, true
		n.ChunkSize = tx.policyFrom(n.Own, parent).ChunkSize
		n.Incoming, n.Creation, n.Labels = c.Incoming, c.Creation, c.Labels
		n.Initiators, n.MarkedSerial = tx.nobodyKnows(), hostTable{tx}.knowMarkedSerials()
	}
	if c.File && !c.Directory {
		n.Token = restoredToken
	}
	id := tx.count(lastNodeKey)
	tx.putNode(id, n)
	tx.put(tx.names, nameKeyOf(parent, name), nodeKey(id))
	return tx.file(id, n), nil
}

// checkCreate returns the directory and the name of a new node, if it can be created.
func (tx *txn) checkCreate(c *fsmpb.CreateNode) (parent uint64, name string, err error) {
	id, parent, name, err := tx.walk(c.Path)
	if err != nil {
		return 0, "", err
	}
	if id != 0 {
		return 0, "", fmt.Errorf("%s: %w", c.Path, ErrExists)
	}
	if in := tx.node(parent); in == nil || !in.Directory {
		return 0, "", fmt.Errorf("%s has no parent directory: %w", c.Path, ErrInvalid)
	}
	if err := checkCreation(c); err != nil {
		return 0, "", err
	}
	if err := tx.roomBelow(parent, 0, c.Size); err != nil {
		return 0, "", fmt.Errorf("%s: %w", c.Path, err)
	}
	return parent, name, nil
}

// checkCreation checks what does not depend on the state.
func checkCreation(c *fsmpb.CreateNode) error {
	if err := checkAttributes(c.Attributes); err != nil {
		return err
	}
	if c.Size > MaxSize || c.Directory && c.Size != 0 {
		return fmt.Errorf("%s: size %d exceeds the maximum volume size of %d bytes: %w", c.Path, c.Size, uint64(MaxSize), ErrInvalid)
	}
	if c.Directory && (c.Creation != nil || len(c.Labels) > 0) {
		return fmt.Errorf("%s: a directory cannot have a UUID or labels: %w", c.Path, ErrInvalid)
	}
	if n := len(c.Creation.GetSerial()); n != 0 && n != serialSize {
		return fmt.Errorf("%s: a serial number must have %d bytes: %w", c.Path, serialSize, ErrInvalid)
	}
	if err := CheckLabels(c.Labels); err != nil {
		return err
	}
	return checkNewIncoming(c)
}

func (tx *txn) resize(c *fsmpb.Resize) (*File, error) {
	id, n, err := tx.find(c.Path)
	if err != nil {
		return nil, err
	}
	switch {
	case n.Directory:
		return nil, fmt.Errorf("%s is a directory: %w", c.Path, ErrInvalid)
	case n.Small != 0 || n.Link != "" || n.Capacity > n.Size || n.Holder.GetLengths():
		return nil, fmt.Errorf("the size of %s is controlled by a mount; resize it there: %w", c.Path, ErrInUse)
	case c.Size < n.Size:
		return nil, fmt.Errorf("%s has %d bytes and cannot shrink to %d bytes: %w", c.Path, n.Size, c.Size, ErrInvalid)
	case c.Size > MaxSize:
		return nil, fmt.Errorf("%s: size %d exceeds the maximum volume size of %d bytes: %w", c.Path, c.Size, uint64(MaxSize), ErrInvalid)
	case n.Incoming != nil:
		return nil, fmt.Errorf("%s: %w", c.Path, ErrImporting)
	}
	if err := tx.checkMirrorResize(id, n, c.Size); err != nil {
		return nil, err
	}
	if err := tx.charge(n.Parent, n.Size, c.Size); err != nil {
		return nil, fmt.Errorf("%s: %w", c.Path, err)
	}
	n.Size = c.Size
	tx.putNode(id, n)
	return tx.file(id, n), nil
}

// find returns an existing node.
func (tx *txn) find(path string) (uint64, *fsmpb.Node, error) {
	id, _, _, err := tx.walk(path)
	if err != nil {
		return 0, nil, err
	}
	n := tx.node(id)
	if n == nil {
		return 0, nil, fmt.Errorf("%s: %w", path, ErrNotFound)
	}
	return id, n, nil
}

// remove deletes a file or an empty directory. The replicas that chunk servers still have of it
// become garbage (R12).
func (tx *txn) remove(c *fsmpb.RemoveNode) (*File, error) {
	id, n, err := tx.find(c.Path)
	switch {
	case err != nil:
		return nil, err
	case id == Root:
		return nil, fmt.Errorf("/ cannot be removed: %w", ErrInvalid)
	case n.Directory && !tx.isEmpty(id):
		return nil, fmt.Errorf("%s: %w", c.Path, ErrNotEmpty)
	case n.Target != "":
		return nil, fmt.Errorf("%s is %w as a LUN of target %s; remove the LUN instead", c.Path, ErrInUse, n.Target)
	case !n.Directory && n.Epoch != c.Epoch && !c.Force:
		return nil, fmt.Errorf("%s was opened concurrently: %w", c.Path, ErrConflict)
	}
	if err := tx.checkUnmirrored(id, n, "deleted"); err != nil {
		return nil, err
	}
	if err := tx.unprotected(id); err != nil && !c.Force && !c.KeepSnapshots {
		return nil, fmt.Errorf("%s: %w", c.Path, err)
	}
	if tx.outlives(id, c) {
		return tx.removeDeferred(id, n, c)
	}
	if err := tx.uncloned(id); err != nil && !tx.isNeeded(id, c) {
		return nil, fmt.Errorf("%s: %w", c.Path, err)
	}
	gone := tx.file(id, proto.CloneOf(n))
	if t := tx.trashRecord(id, n); t != nil {
		t.KeepSnapshots = c.KeepSnapshots
		tx.moveToTrash(id, t)
	} else {
		tx.forgetVolume(id, n)
	}
	return gone, nil
}

// forgetNode deletes one file, with its reservations and snapshots, or an empty directory.
func (tx *txn) forgetNode(id uint64, n *fsmpb.Node) {
	if n.Directory {
		tx.vacate(id, n)
	} else {
		formerInitiatorTable{tx}.add(id, n)
		tx.discardChunks(id)
		tx.delete(tx.reservations, nodeKey(id))
		tx.forgetDivergences(id)
		LostChunks{tx}.forget(id)
		tx.forgetSnapshots(id)
		tx.putContent(id, n, nil)
	}
	tx.leaveParent(id, n)
	tx.delete(tx.nodes, nodeKey(id))
	if n.ReplacedBy != 0 {
		tx.delete(tx.retired, retiredKey(n.ReplacedBy, id))
	} else {
		tx.unlink(n)
	}
	delete(tx.policies, id)
}

// isLinked reports whether a node has a directory entry, and so counts in quotas.
func isLinked(n *fsmpb.Node) bool { return n.ReplacedBy == 0 && n.Trash == nil }

// unlink removes a node's directory entry, if it has one.
func (tx *txn) unlink(n *fsmpb.Node) {
	if isLinked(n) {
		tx.delete(tx.names, nameKeyOf(n.Parent, n.Name))
	}
	tx.recount(quotaDirectory(n), charged(n), 0)
}

func (tx *txn) discardChunks(file uint64) {
	var c Chunk
	for _, key := range keysWith(tx.chunks, nodeKey(file)) {
		k := chunkKeyOf(key)
		if !tx.chunk(k, &c) {
			return
		}
		tx.delete(tx.watch, k.watchBytes(len(c.Insync)))
		for _, f := range c.Former {
			if _, err := tx.liveServer(f.Server); err == nil {
				tx.setBit(tx.garbage, f.Server, k)
			}
		}
		tx.delete(tx.chunks, key)
	}
	packTable{tx}.discard(file)
	tx.storeBlocks()
	tx.moveToGarbage(file)
	tx.changed[file] = Counts{}
}

func (tx *txn) moveToGarbage(file uint64) {
	for _, skey := range keysWith(tx.servers, nil) {
		server := binary.BigEndian.Uint32(skey)
		for _, key := range keysWith(tx.replicas, fileKey(server, file)) {
			var b, former Block
			if err := decodeBits(tx.replicas.Get(key), &b); err != nil {
				tx.fail(err)
				return
			}
			if v := tx.garbage.Get(key); v != nil {
				if err := decodeBits(v, &former); err != nil {
					tx.fail(err)
					return
				}
			}
			for i := range b.Bits {
				b.Bits[i] |= former.Bits[i]
			}
			tx.delete(tx.replicas, key)
			if _, err := tx.liveServer(server); err == nil {
				tx.put(tx.garbage, key, b.encode())
			}
		}
	}
}

func (tx *txn) swept(c *fsmpb.Swept) error {
	tx.storeBlocks()
	for _, b := range c.Blocks {
		if len(b.Bits) == 0 {
			tx.delete(tx.garbage, blockKey(c.Server, b.File, b.Block))
			continue
		}
		left := tx.block(tx.garbage, c.Server, ChunkKey{b.File, b.Block * BlockSpan})
		for i := range min(len(b.Bits), len(left.Bits)) {
			left.Bits[i] &^= b.Bits[i]
		}
	}
	return nil
}

// forget removes a server from the former members of chunks of which it has removed its replicas.
// It skips chunks that the server is a member of again.
func (tx *txn) forget(c *fsmpb.Forget) error {
	for _, f := range c.Chunks {
		k := ChunkKey{f.File, f.Index}
		var old Chunk
		n := tx.node(k.File)
		if n == nil || !tx.chunk(k, &old) {
			continue
		}
		next := old.clone()
		if i, ok := next.former(c.Server); ok {
			next.Former = slices.Delete(next.Former, i, i+1)
			next.pruneDepartures()
			tx.putChunk(k, &old, &next, tx.policy(k.File, n))
		}
	}
	return nil
}
