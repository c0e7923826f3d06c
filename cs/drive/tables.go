package drive

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"unicode/utf16"
)

// Layout of MBR and GPT (UEFI specification, chapter 5).
const (
	mbrEntries     = 446
	mbrEntrySize   = 16
	mbrSignatureAt = 510
	mbrSignature   = "\x55\xaa"
	protectiveType = 0xee

	gptSignature = "EFI PART"
	gptEntrySize = 128
	gptNameAt    = 56
	// biosBootType is biosBoot as a GPT entry stores it.
	biosBootType = "Hah!IdontNeedEFI"
)

// tables is what was found in the areas at both ends of a disk where partition tables are.
type tables struct {
	protective bool // the MBR says that there is a GPT
	emptyGPT   bool // a GPT header lists no partition
	filledGPT  bool // a GPT header lists some
	unfinished bool // an entry is that of an interrupted preparation
	foreign    bool // anything else
}

// hasEmptyTables reports whether both ends of a disk hold no more than partition tables without
// partitions, or remains of the table that Prepare writes. It reads the bytes itself: tools list no
// partitions for a damaged table, although that may be repairable and describe data.
func hasEmptyTables(disk io.ReaderAt, size int64) (bool, error) {
	var t tables
	for _, at := range []int64{0, size - tableArea} {
		area := make([]byte, tableArea)
		if _, err := disk.ReadAt(area, at); err != nil {
			return false, err
		}
		if at == 0 && string(area[mbrSignatureAt:sector]) == mbrSignature {
			t.addMBR(area)
			area = area[sector:]
		}
		for slot := range slices.Chunk(area, gptEntrySize) {
			t.addSlot(slot)
		}
	}
	lost := t.filledGPT || t.protective && !t.emptyGPT // there were partitions
	return !t.foreign && (t.unfinished || !lost), nil
}

func (t *tables) addMBR(mbr []byte) {
	for entry := range slices.Chunk(mbr[mbrEntries:mbrSignatureAt], mbrEntrySize) {
		if entry[4] == protectiveType {
			t.protective = true
		} else if !isErased(entry) {
			t.foreign = true
		}
	}
}

// addSlot classifies as many bytes as a GPT entry has. A header fits into them.
func (t *tables) addSlot(slot []byte) {
	switch {
	case isErased(slot), bytes.HasPrefix(slot, []byte(biosBootType)), bytes.HasPrefix(slot, []byte(markPrefix)):
	case bytes.HasPrefix(slot, []byte(gptSignature)):
		empty := listsNothing(slot)
		t.emptyGPT, t.filledGPT = t.emptyGPT || empty, t.filledGPT || !empty
	case Volume{Name: entryName(slot)}.NamedUnfinished():
		t.unfinished = true
	default:
		t.foreign = true
	}
}

// listsNothing reports whether a GPT header has the checksum of entries that are all unused.
func listsNothing(header []byte) bool {
	word := func(at int) uint32 { return binary.LittleEndian.Uint32(header[at:]) }
	length := uint64(word(80)) * uint64(word(84))
	return length <= endArea && word(88) == crc32.ChecksumIEEE(make([]byte, length))
}

func entryName(entry []byte) string {
	var units []uint16
	for unit := range slices.Chunk(entry[gptNameAt:], 2) {
		units = append(units, binary.LittleEndian.Uint16(unit))
	}
	return strings.TrimRight(string(utf16.Decode(units)), "\x00")
}
