package store

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
)

var recordedPack = packRef{id: 0x1112131415161718, version: 0x2122232425262728, data: 4, parity: 2, top: 0x31323334}

// packRecords are records of format 4: without layers, with void layers, and with later writes.
var packRecords = []record{
	{pack: recordedPack, state: InSync, blocks: testBlocks, version: 3},
	{pack: recordedPack, emptied: true, state: InSync, blocks: testBlocks, version: 3, since: 9, layers: []uint32{1, 5}},
	{pack: recordedPack, state: Stale, damaged: true, blocks: testBlocks, version: 4, since: 9, old: 2, layers: []uint32{7}, files: map[uint32]uint32{7: 6}},
}

func TestTheRecordOfAPackedReplicaKeepsItsFormat(t *testing.T) {
	var dumps []string
	for _, want := range packRecords {
		got, err := decodeRecord(want.encode())
		must(t, err)
		if len(got.files) == 0 {
			got.files = nil
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, want %+v", got, want)
		}
		dumps = append(dumps, hex.Dump(want.encode()))
	}
	golden(t, "record-pack.txt", strings.Join(dumps, "\n"))
}

func TestInvalidRecordsOfPackedReplicasAreRefused(t *testing.T) {
	valid := packRecords[1].encode()
	for name, change := range map[string]func([]byte) []byte{
		"no ID":               func(b []byte) []byte { clear(b[28:36]); return b },
		"no data shards":      func(b []byte) []byte { b[44] = 0; return b },
		"reserved byte":       func(b []byte) []byte { b[47] = 1; return b },
		"unknown flag":        func(b []byte) []byte { b[2] |= 8; return b },
		"truncated pack":      func(b []byte) []byte { return b[:packFixed-8] },
		"truncated layer":     func(b []byte) []byte { return b[:len(b)-4] },
		"void without a pack": func(b []byte) []byte { b[0] = recordFiles; return append(b[:filesFixed], b[packFixed:]...) },
	} {
		t.Run(name, func(t *testing.T) {
			_, err := decodeRecord(change(bytes.Clone(valid)))
			wantErr(t, err, ErrFormat)
		})
	}
}

func TestOrdersThatAreOlderThanThePackAreRefused(t *testing.T) {
	p, id := newPackedSite(t, 1)
	p.restart(true) // the pack's top layer is in the record
	wantErr(t, p.s.Packing().Seal(idA, 1, 2, 1), ErrUnsealed)
	wantErr(t, p.s.Packing().Unpack(t.Context(), Unpacking{Pack: id, Version: 1, Layers: []uint32{1}, Source: p.readers[1]}), errChanged)
	p.wantEmptied(id)
}
