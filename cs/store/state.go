package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// stateName is the database's file in the store's directory.
const stateName = "state.db"

// openState opens the database of a store. It is a bbolt file, unless fsys has its own.
func openState(fsys disk.FS, dir string, create bool) (dated, error) {
	var db disk.StateDB
	var err error
	if own, ok := fsys.(disk.StateFS); ok {
		if db, err = own.OpenState(dir+"/"+stateName, create); errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: %w", ErrFormat, err)
		}
	} else {
		db, err = openBolt(dir+"/"+stateName, create)
	}
	if err != nil {
		return dated{}, err
	}
	return dated{db, new(atomic.Int64)}, nil
}

// Keys begin with their kind.
const (
	kindMeta        = 'm'
	kindEpoch       = 'f'
	kindReplica     = 'c'
	kindActivity    = 'a'
	kindNew         = 'n'
	kindVerified    = 'v'
	kindIntent      = 'i'
	kindGone        = 'g'
	kindProvisional = 'p'
	kindOrigin      = 'o'
)

// Keys of kindMeta.
const (
	metaFormat = "format" // u32
	metaBoot   = "boot"   // the pageCache with which the store was last used
	metaClean  = "clean"  // 1: the store was closed; 0: it is, or was, in use

	metaJournal = "journal" // journalState; none: the store has no journal
	metaEntries = "entries" // u64: the first record of the journal whose entry the database may lack
	metaTorn    = "torn"    // 1: see Replica.TornJournal
	metaUsed    = "used"    // u64 bytes in chunk files

	metaChanged    = "changed"    // u64 microseconds: the last change of the database
	metaGeneration = "generation" // Generation
)

// storeFormat is the version of the directory's layout and of the database. Part of the format.
// Open raises plainFormat to it, because versions that know only that would take today's chunk
// files for corrupt.
const (
	storeFormat = 2
	plainFormat = 1
)

func currentFormat() disk.Change {
	return disk.Change{Key: metaKey(metaFormat), Value: binary.LittleEndian.AppendUint32(nil, storeFormat)}
}

func metaKey(name string) []byte { return append([]byte{kindMeta}, name...) }

func epochKey(file uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kindEpoch}, file) }

func goneKey(file uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kindGone}, file) }

func idKey(kind byte, id chunk.ID) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte{kind}, id.File), id.Index)
}

// newMark records that nothing was written to a replica since it was created, or deletes that
// record.
func newMark(id chunk.ID, is bool) disk.Change {
	c := disk.Change{Key: idKey(kindNew, id)}
	if is {
		c.Value = []byte{1}
	}
	return c
}

func decodeID(key []byte) (chunk.ID, error) {
	if len(key) != 13 {
		return chunk.ID{}, fmt.Errorf("%w: invalid key %x", ErrFormat, key)
	}
	return chunk.ID{File: binary.BigEndian.Uint64(key[1:]), Index: binary.BigEndian.Uint32(key[9:])}, nil
}

func encodeUint64(v uint64) []byte { return binary.LittleEndian.AppendUint64(nil, v) }

func decodeUint64(value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: invalid number of %d bytes", ErrFormat, len(value))
	}
	return binary.LittleEndian.Uint64(value), nil
}

// removing is the state of a replica whose files are being deleted. It follows the exported states.
const removing State = 4

// record is the durable state of a replica. There are four formats; the first has
//
//	 0 u8 format (1 to 4)  1 u8 state  2 u8 flags: 1 damaged, 2 pulled  3 u8 zero
//	 4 u32 blocks  8 u64 version
//	16 u32 per layer, ascending
//
// Format 2 also has since, and is used if since is not 0:
//
//	16 u64 since
//	24 u32 per layer, ascending
//
// Format 3 is used if a layer has the file of one that was merged into it, or if there is an old
// file to be removed:
//
//	16 u64 since  24 u32 old
//	28 2 × u32 per layer: its number, ascending, and the number in the name and the header of its
//	   file
//
// Format 4 is that of a replica with a pack. It has the flag 4 while its layers are void, and their
// files are to be deleted:
//
//	28 u64 ID of the pack   36 u64 its version   44 u8 data shards   45 u8 parity shards   46 u16 zero
//	48 u32 the highest layer of the file when the replica got the pack
//	52 the layers, as in format 3
type record struct {
	pack    packRef
	emptied bool // the pack has all blocks of the layers
	state   State
	damaged bool // found bad: must not be the base of a rebuild
	pulled  bool // syncing, and its pull is complete
	blocks  uint32
	version uint64
	since   uint64 // records of the journal with lower numbers are not for this replica
	layers  []uint32
	files   map[uint32]uint32 // for layers that have the file of one that was merged into them: that layer's number
	old     uint32            // number of a file that is not needed any more, and is to be removed; 0: none
}

// file returns the number in the name of a layer's file.
func (r record) file(layer uint32) uint32 {
	if num, ok := r.files[layer]; ok {
		return num
	}
	return layer
}

// fileNums returns the numbers in the names of all files that the replica may have.
func (r record) fileNums() (nums []uint32) {
	for _, l := range r.layers {
		nums = append(nums, r.file(l))
	}
	if r.old != 0 {
		nums = append(nums, r.old)
	}
	return nums
}

const (
	recordFormat = 1
	recordFixed  = 16
	recordSince  = 2 // the format with since
	sinceFixed   = 24
	recordFiles  = 3 // the format with names of files
	filesFixed   = 28
	recordPack   = 4 // the format with a pack
	packFixed    = 52
	flagEmptied  = 4
	flagDamaged  = 1
	flagPulled   = 2
	// maxLayers bounds a replica's layers.
	maxLayers = 4096
	maxRecord = packFixed + 8*maxLayers
)

func (r record) encode() []byte {
	b := make([]byte, recordFixed, sinceFixed+4*len(r.layers))
	b[0], b[1] = recordFormat, byte(r.state)
	if r.damaged {
		b[2] |= flagDamaged
	}
	if r.pulled {
		b[2] |= flagPulled
	}
	binary.LittleEndian.PutUint32(b[4:], r.blocks)
	binary.LittleEndian.PutUint64(b[8:], r.version)
	if len(r.files) > 0 || r.old != 0 || r.pack.exists() {
		return r.encodeFiles(b)
	}
	if r.since != 0 {
		b[0] = recordSince
		b = binary.LittleEndian.AppendUint64(b, r.since)
	}
	for _, l := range r.layers {
		b = binary.LittleEndian.AppendUint32(b, l)
	}
	return b
}

// encodeFiles appends the rest of a record of format 3 or 4.
func (r record) encodeFiles(b []byte) []byte {
	b[0] = recordFiles
	b = binary.LittleEndian.AppendUint64(b, r.since)
	b = binary.LittleEndian.AppendUint32(b, r.old)
	if r.pack.exists() {
		b[0] = recordPack
		b = r.pack.append(b)
	}
	if r.emptied {
		b[2] |= flagEmptied
	}
	for _, l := range r.layers {
		b = binary.LittleEndian.AppendUint32(b, l)
		b = binary.LittleEndian.AppendUint32(b, r.file(l))
	}
	return b
}

func decodeRecord(b []byte) (record, error) {
	if len(b) < recordFixed || len(b)%4 != 0 || len(b) > maxRecord {
		return record{}, fmt.Errorf("%w: invalid record of %d bytes", ErrFormat, len(b))
	}
	r := record{state: State(b[1]), damaged: b[2]&flagDamaged != 0, pulled: b[2]&flagPulled != 0,
		blocks: binary.LittleEndian.Uint32(b[4:]), version: binary.LittleEndian.Uint64(b[8:])}
	fixed := recordFixed
	known, flags := b[0] == recordFormat, byte(flagDamaged|flagPulled)
	switch {
	case b[0] == recordSince && len(b) >= sinceFixed:
		r.since, fixed = binary.LittleEndian.Uint64(b[16:]), sinceFixed
		known = r.since != 0
	case b[0] == recordFiles && len(b) >= filesFixed && (len(b)-filesFixed)%8 == 0:
		r.since, r.old, fixed = binary.LittleEndian.Uint64(b[16:]), binary.LittleEndian.Uint32(b[24:]), filesFixed
		known = true
	case b[0] == recordPack && len(b) >= packFixed && (len(b)-packFixed)%8 == 0:
		r.since, r.old, fixed = binary.LittleEndian.Uint64(b[16:]), binary.LittleEndian.Uint32(b[24:]), packFixed
		r.pack, known = decodePackRef(b[filesFixed:])
		r.emptied, flags = b[2]&flagEmptied != 0, flags|flagEmptied
	}
	if !known || b[2]&^flags != 0 || b[3] != 0 || r.state < InSync || r.state > removing ||
		!chunk.ValidBlocks(r.blocks) {
		return record{}, fmt.Errorf("%w: invalid record % x", ErrFormat, b[:recordFixed])
	}
	size := 4
	if fixed >= filesFixed {
		size, r.files = 8, map[uint32]uint32{}
	}
	for b = b[fixed:]; len(b) > 0; b = b[size:] {
		l := binary.LittleEndian.Uint32(b)
		if n := len(r.layers); l == 0 || n > 0 && r.layers[n-1] >= l {
			return record{}, fmt.Errorf("%w: layer %d is out of order after %v", ErrFormat, l, r.layers)
		}
		r.layers = append(r.layers, l)
		if size == 4 {
			continue
		}
		if num := binary.LittleEndian.Uint32(b[4:]); num == 0 || num > l {
			return record{}, fmt.Errorf("%w: layer %d has invalid file number %d", ErrFormat, l, num)
		} else if num != l {
			r.files[l] = num
		}
	}
	return r, nil
}

// saved is the content of a store's database.
type saved struct {
	format   uint32
	cache    pageCache
	clean    bool
	torn     bool
	used     uint64        // 0: unknown
	changed  int64         // microseconds
	journal  *journalState // nil: none
	entries  uint64        // see metaEntries; 0: none
	epochs   map[uint64]uint64
	replicas map[chunk.ID]record
	activity map[chunk.ID]UnverifiedCause
	unused   map[chunk.ID]bool // replicas to which nothing was ever written
	verified map[chunk.ID]int64
	intents  map[chunk.ID]intent
	gone     map[uint64]LayerSet
	origins  map[uint64]string

	provisional map[chunk.ID]uint32 // the layer whose file is not durable
	generation  Generation

	unread error // why readState could not apply all entries of the journal
}

func loadState(db disk.StateDB) (*saved, error) {
	s := &saved{epochs: map[uint64]uint64{}, replicas: map[chunk.ID]record{}, activity: map[chunk.ID]UnverifiedCause{}, unused: map[chunk.ID]bool{},
		verified: map[chunk.ID]int64{}, intents: map[chunk.ID]intent{}, gone: map[uint64]LayerSet{}, provisional: map[chunk.ID]uint32{},
		origins: map[uint64]string{}}
	if err := db.Load(s.visit); err != nil {
		return nil, err
	}
	switch s.format {
	case storeFormat, plainFormat:
	case 0:
		return nil, fmt.Errorf("%w: the format version is missing", ErrFormat)
	default:
		return nil, fmt.Errorf("%w: %w: version %d", ErrFormat, ErrVersion, s.format)
	}
	return s, nil
}

func (s *saved) visit(key, value []byte) error {
	if len(key) == 0 {
		return fmt.Errorf("%w: empty key", ErrFormat)
	}
	switch key[0] {
	case kindMeta:
		return s.visitMeta(string(key[1:]), value)
	case kindEpoch, kindGone, kindOrigin:
		return s.visitFile(key, value)
	case kindReplica, kindActivity, kindNew, kindVerified, kindIntent, kindProvisional:
		return s.visitChunk(key, value)
	}
	return fmt.Errorf("%w: invalid key %x", ErrFormat, key)
}

func (s *saved) visitFile(key, value []byte) (err error) {
	if len(key) != 9 {
		return fmt.Errorf("%w: invalid key %x", ErrFormat, key)
	}
	file := binary.BigEndian.Uint64(key[1:])
	if key[0] == kindOrigin {
		s.origins[file] = string(value)
		return nil
	}
	if key[0] == kindGone {
		s.gone[file], err = decodeGone(value)
		return err
	}
	s.epochs[file], err = decodeUint64(value)
	return err
}

func (s *saved) visitMeta(name string, value []byte) (err error) {
	switch name {
	case metaFormat:
		if len(value) != 4 {
			return fmt.Errorf("%w: invalid version field of %d bytes", ErrFormat, len(value))
		}
		s.format = binary.LittleEndian.Uint32(value)
	case metaBoot:
		s.cache = pageCache(value)
	case metaClean:
		s.clean = string(value) == "\x01"
	case metaUsed:
		s.used, err = decodeUint64(value)
	case metaEntries:
		s.entries, err = decodeUint64(value)
	case metaTorn:
		s.torn = true
	case metaJournal:
		s.journal, err = decodeJournal(value)
	case metaChanged:
		var changed uint64
		changed, err = decodeUint64(value)
		s.changed = int64(changed)
	case metaGeneration:
		s.generation, err = decodeGeneration(value)
	default:
		return fmt.Errorf("%w: invalid entry %q", ErrFormat, name)
	}
	return err
}

func (s *saved) visitChunk(key, value []byte) error {
	id, err := decodeID(key)
	if err != nil {
		return err
	}
	switch key[0] {
	case kindVerified:
		when, err := decodeUint64(value)
		s.verified[id] = int64(when)
		return err
	case kindIntent:
		in, err := decodeIntent(id, value)
		s.intents[id] = in
		return chunkError(id, err)
	case kindActivity:
		if len(value) != 1 || value[0] > byte(Outdated) {
			return fmt.Errorf("%w: invalid activity record % x for chunk %s", ErrFormat, value, id)
		}
		s.activity[id] = UnverifiedCause(value[0])
		return nil
	case kindProvisional:
		if len(value) != 4 {
			return fmt.Errorf("%w: invalid marker % x for the provisional file of chunk %s", ErrFormat, value, id)
		}
		s.provisional[id] = binary.LittleEndian.Uint32(value)
		return nil
	case kindNew:
		if len(value) != 1 || value[0] != 1 {
			return fmt.Errorf("%w: invalid marker % x for new chunk %s", ErrFormat, value, id)
		}
		s.unused[id] = true
		return nil
	}
	s.replicas[id], err = decodeRecord(value)
	return chunkError(id, err)
}
