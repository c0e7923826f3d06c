package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"pstorage/meta/fsm/fsmpb"
)

// # UUIDs of volumes
//
// The creator of a volume can choose its UUID (Node.creation). Every other volume has a UUID of
// version 8 that is derived from the cluster's ID and the volume's identity, so volumes of earlier
// releases have one too. Both kinds stay the same through rename and rollback.
//
// The index maps chosen UUIDs to files, and likewise the identities of volumes that were rolled
// back. Any other identity is the number of the file.

// Prefixes of the aliases in the index.
const (
	uuidAlias       = 200
	identityAlias   = 201
	tombstoneAlias  = 202
	trashAlias      = 203
	trashEntryAlias = 204
	deletedAlias    = 205
)

// uuidVariant is the variant of RFC 9562 in the second half of a UUID. No file has so high a
// number.
const uuidVariant = 1 << 63

// serialSize is the size of the SCSI serial number that a restored volume keeps with its UUID.
const serialSize = 16

// aliasOf returns the key by which the index finds a node, or "" if it needs none.
func aliasOf(id uint64, n *fsmpb.Node) string {
	switch {
	case n.Deleted != 0:
		return aliasKey(tombstoneAlias, slices.Concat(nodeKey(n.Parent), nodeKey(id)))
	case n.Trash != nil:
		return aliasKey(trashAlias, slices.Concat(nodeKey(n.Parent), nodeKey(id)))
	case n.ReplacedBy != 0:
	case n.Creation != nil:
		return aliasKey(uuidAlias, n.Creation.Uuid)
	case n.Identity != 0:
		return aliasKey(identityAlias, nodeKey(n.Identity))
	}
	return ""
}

func aliasKey(kind byte, name []byte) string { return string(append([]byte{kind}, name...)) }

// alias returns the file that a key of the index names, with the changes that are not stored yet.
func (tx *txn) alias(kind byte, name []byte) uint64 {
	key := aliasKey(kind, name)
	return number(tx.index.Get([]byte(key))) + tx.delta.aliases[key]
}

// uuidPrefix returns the first half of the derived UUIDs. Part of the format.
func (tx *txn) uuidPrefix() []byte { return uuidPrefixOf(tx.cluster.Get(idKey)) }

func uuidPrefixOf(cluster []byte) []byte {
	sum := sha256.Sum256(cluster)
	sum[6] = sum[6]&0x0f | 0x80
	return sum[:8]
}

// uuidOf returns the UUID of a volume, or nil for any other node.
func (tx *txn) uuidOf(id uint64, n *fsmpb.Node) []byte {
	if n.Directory || n.Link != "" || !isLinked(n) {
		return nil
	}
	return tx.ownUUID(id, n)
}

// ownUUID is uuidOf for a volume that may be in the trash, where another one can take its UUID.
func (tx *txn) ownUUID(id uint64, n *fsmpb.Node) []byte {
	if n.Creation != nil {
		return n.Creation.Uuid
	}
	return slices.Concat(tx.uuidPrefix(), nodeKey(cmp.Or(n.Identity, id)|uuidVariant))
}

// byUUID returns the volume with a UUID, or nil.
func (tx *txn) byUUID(u []byte) *File {
	id := tx.alias(uuidAlias, u)
	if rest, derived := bytes.CutPrefix(u, tx.uuidPrefix()); derived {
		identity := number(rest) &^ uuidVariant
		id = cmp.Or(tx.alias(identityAlias, nodeKey(identity)), identity)
	}
	n := tx.node(id)
	if n == nil || len(u) == 0 || !bytes.Equal(tx.uuidOf(id, n), u) {
		return nil
	}
	return tx.file(id, n)
}

// ByUUID returns the volume with a UUID.
func (v *View) ByUUID(u []byte) (*File, error) {
	if f := v.byUUID(u); f != nil {
		return f, v.err
	}
	return nil, fmt.Errorf("volume %s: %w", snapshotName(u), ErrNotFound)
}

// Created returns the volume that an earlier attempt of a request has created, or nil if there is
// none. It fails if the UUID belongs to a volume that another request has created.
func (v *View) Created(c *fsmpb.Creation) (*File, error) { return v.created(c) }

func (tx *txn) created(c *fsmpb.Creation) (*File, error) {
	if c == nil {
		return nil, nil
	}
	if len(c.Uuid) != len(uuid.Nil) || bytes.Equal(c.Uuid, uuid.Nil[:]) {
		return nil, fmt.Errorf("%s cannot be the UUID of a volume: %w", snapshotName(c.Uuid), ErrInvalid)
	}
	switch f := tx.byUUID(c.Uuid); {
	case f != nil && f.Node.Creation != nil && f.Node.Creation.Digest == c.Digest:
		return f, nil
	case f != nil:
		return nil, fmt.Errorf("UUID %s %w: it belongs to volume %s, which was created with different arguments",
			snapshotName(c.Uuid), ErrUUIDExists, f.Path[1:])
	case bytes.HasPrefix(c.Uuid, tx.uuidPrefix()):
		return nil, fmt.Errorf("UUID %s is in the range that the cluster assigns; generate another one: %w", snapshotName(c.Uuid), ErrInvalid)
	}
	return nil, nil
}
