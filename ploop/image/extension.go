package image

import (
	"crypto/md5"
	"encoding/binary"
	"errors"
	"slices"
)

// Parts of the extension.
const (
	magicExtension = 0xab234cef23dcea87
	magicBitmap    = 0x20385fae252cb34a
	checkedFrom    = 24
	featureHead    = 24
	bitmapHead     = 32

	featureNecessary = 1 // who does not know it must not change the image
	featureTransit   = 2 // who does not know it leaves it as it is
)

// feature is a part of the extension.
type feature struct {
	magic, flags uint64
	data         []byte
}

var errExtension = errors.New("the format extension is corrupt")

// decodeExtension returns the features of an extension, whose data are parts of b.
func decodeExtension(b []byte) ([]feature, error) {
	if len(b) < checkedFrom+featureHead || binary.LittleEndian.Uint64(b) != magicExtension {
		return nil, errExtension
	}
	if !slices.Equal(sumOf(b[checkedFrom:]), b[8:checkedFrom]) {
		return nil, errExtension
	}
	var all []feature
	for b = b[checkedFrom:]; len(b) >= featureHead; {
		f := feature{magic: binary.LittleEndian.Uint64(b), flags: binary.LittleEndian.Uint64(b[8:])}
		if f.magic == 0 {
			return all, nil
		}
		length := int64(binary.LittleEndian.Uint32(b[16:]))
		if b = b[featureHead:]; roundUp(length, 8) > int64(len(b)) {
			return nil, errExtension
		}
		f.data, b = b[:length], b[roundUp(length, 8):]
		all = append(all, f)
	}
	return nil, errExtension // no end
}

func sumOf(b []byte) []byte {
	sum := md5.Sum(b)
	return sum[:]
}

// encodeExtension returns the extension of an image with clusters of this size.
func encodeExtension(all []feature, cluster int64) ([]byte, error) {
	b := binary.LittleEndian.AppendUint64(nil, magicExtension)
	b = append(b, make([]byte, checkedFrom-8)...)
	for _, f := range all {
		b = binary.LittleEndian.AppendUint64(b, f.magic)
		b = binary.LittleEndian.AppendUint64(b, f.flags)
		b = binary.LittleEndian.AppendUint64(b, uint64(len(f.data)))
		b = append(b, f.data...)
		b = append(b, make([]byte, roundUp(int64(len(f.data)), 8)-int64(len(f.data)))...)
	}
	if int64(len(b))+featureHead > cluster {
		return nil, ErrLimit
	}
	b = append(b, make([]byte, cluster-int64(len(b)))...)
	copy(b[8:], sumOf(b[checkedFrom:]))
	return b, nil
}

// storedBitmap is a dirty bitmap as the extension describes it.
type storedBitmap struct {
	sectors     uint64
	id          [16]byte
	granularity uint32 // sectors
	parts       []uint64
}

func decodeBitmap(b []byte) (storedBitmap, error) {
	if len(b) < bitmapHead {
		return storedBitmap{}, errExtension
	}
	s := storedBitmap{sectors: binary.LittleEndian.Uint64(b), granularity: binary.LittleEndian.Uint32(b[24:])}
	copy(s.id[:], b[8:])
	n := int64(binary.LittleEndian.Uint32(b[28:]))
	if b = b[bitmapHead:]; 8*n > int64(len(b)) {
		return storedBitmap{}, errExtension
	}
	for i := range n {
		s.parts = append(s.parts, binary.LittleEndian.Uint64(b[8*i:]))
	}
	return s, nil
}

func (s storedBitmap) encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, s.sectors)
	b = append(b, s.id[:]...)
	b = binary.LittleEndian.AppendUint32(b, s.granularity)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(s.parts)))
	for _, part := range s.parts {
		b = binary.LittleEndian.AppendUint64(b, part)
	}
	return b
}
