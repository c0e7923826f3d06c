package store

import (
	"sync/atomic"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

const benchBlocks = 64 << 20 / bs

// benchStore is a store on the real file system, with one chunk of 64 MiB that is open.
func benchStore(b *testing.B) *Store {
	dir := b.TempDir() + "/cs"
	created(b, disk.OS{}, dir)
	s := opened(b, disk.OS{}, dir, Options{})
	b.Cleanup(func() { _ = s.Close() })
	p := preparation(idA)
	p.Blocks = benchBlocks
	must(b, s.Prepare([]Preparation{p})[0])
	for off := uint32(0); off < benchBlocks*bs; off += 1 << 20 {
		must(b, write(s, idA, access, off, pattern(uint64(off), 1<<20)))
	}
	must(b, s.Flush(7, 1))
	return s
}

func benchWrite(b *testing.B, size uint32) {
	s := benchStore(b)
	n := uint32(benchBlocks * bs / size)
	data := pattern(1, int(size))
	sums := make([][]uint32, n)
	for i := range sums {
		sums[i] = sumsOf(idA, uint32(i)*size, data)
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	at := uint32(0)
	for b.Loop() {
		at = (at + 7919) % n
		if err := s.Write(idA, access, at*size, data, sums[at], false); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkRead4K(b *testing.B) {
	s := benchStore(b)
	codes, dst := make([]uint32, 1), make([]byte, 0, bs)
	b.SetBytes(bs)
	b.ReportAllocs()
	at := uint32(0)
	for b.Loop() {
		at = (at + 7919) % benchBlocks
		if _, err := s.Read(idA, access, at*bs, bs, codes, dst); err != nil {
			b.Fatal(err)
		}
	}
}

// benchReadNow does this many reads together.
func benchReadNow(b *testing.B, size uint32, together int) {
	s := benchStore(b)
	n := uint32(benchBlocks * bs / size)
	reads := make([]storeapi.Read, together)
	codes, dst := make([]uint32, size/bs), make([]byte, size)
	b.SetBytes(int64(size) * int64(together))
	b.ReportAllocs()
	at := uint32(0)
	for b.Loop() {
		for i := range reads {
			at = (at + 7919) % n
			reads[i] = storeapi.Read{Chunk: idA, Access: access, Off: at * size, Length: size, Codes: codes, Dst: dst[:0]}
		}
		s.ReadNow(reads)
		for i := range reads {
			if err := reads[i].Err; err != nil && err != storeapi.ErrWouldBlock { // the kernel has evicted the page
				b.Fatal(err)
			}
		}
	}
}

func BenchmarkReadNow4K(b *testing.B)   { benchReadNow(b, bs, 1) }
func BenchmarkReadNow4K32(b *testing.B) { benchReadNow(b, bs, 32) }
func BenchmarkReadNow128K(b *testing.B) { benchReadNow(b, 128<<10, 1) }

func BenchmarkWrite4K(b *testing.B)   { benchWrite(b, bs) }
func BenchmarkWrite128K(b *testing.B) { benchWrite(b, 128<<10) }

func BenchmarkWrite512(b *testing.B) {
	s := benchStore(b)
	data := pattern(1, 512)
	sums := []uint32{chunk.BlockSum(idA, 3, data)}
	b.ReportAllocs()
	for b.Loop() {
		if err := s.Write(idA, access, 3*bs+512, data, sums, false); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkBlockSum(b *testing.B) {
	data := pattern(1, bs)
	b.SetBytes(bs)
	for b.Loop() {
		chunk.BlockSum(idA, 3, data)
	}
}

// benchDurable measures a 4 KiB write followed by a flush, with the given number of writers.
func benchDurable(b *testing.B, journal int64, writers int) {
	withJournal = journal
	defer func() { withJournal = 0 }()
	s := benchStore(b)
	data := pattern(1, bs)
	sums := make([][]uint32, benchBlocks)
	for i := range sums {
		sums[i] = sumsOf(idA, uint32(i)*bs, data)
	}
	var turn atomic.Uint32
	b.SetParallelism(writers)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			at := turn.Add(7919) % benchBlocks
			if err := s.Write(idA, access, at*bs, data, sums[at], false); err != nil {
				b.Error(err)
			}
			if err := s.Flush(7, 1); err != nil {
				b.Error(err)
			}
		}
	})
}

func BenchmarkDurable4K(b *testing.B)           { benchDurable(b, 0, 1) }
func BenchmarkDurable4KJournal(b *testing.B)    { benchDurable(b, 256<<20, 1) }
func BenchmarkDurable4KBy8(b *testing.B)        { benchDurable(b, 0, 8) }
func BenchmarkDurable4KBy8Journal(b *testing.B) { benchDurable(b, 256<<20, 8) }

func BenchmarkWrite4KJournal(b *testing.B) {
	withJournal = 256 << 20
	defer func() { withJournal = 0 }()
	benchWrite(b, bs)
}
