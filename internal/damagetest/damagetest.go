// Package damagetest damages a file in the ways that disks do, for tests.
package damagetest

import (
	"bytes"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"testing"
)

const sectorSize = 512

// Variants yields damaged copies of a file's content, each with a description. Every sector that is
// not blank is zeroed, is replaced by that of another file, becomes the end of the file, and has
// one of its bits flipped, flips times. The same input gives the same variants.
func Variants(good, foreign []byte, flips int) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		random := rand.New(rand.NewPCG(1, 1))
		for at := 0; at < len(good); at += sectorSize {
			used := len(bytes.TrimRight(good[at:min(at+sectorSize, len(good))], "\x00"))
			if used == 0 {
				continue
			}
			put := func(what string, at int, data []byte) bool {
				bad := bytes.Clone(good)
				copy(bad[at:], data[:min(len(data), sectorSize)])
				return yield(fmt.Sprintf("%s at offset %d", what, at), bad)
			}
			more := put("a zeroed sector", at, make([]byte, sectorSize)) && put("a foreign sector", at, foreign[at%len(foreign):]) &&
				yield(fmt.Sprintf("truncation to %d bytes", at), good[:at])
			for i := 0; i < flips && more; i++ {
				place := at + random.IntN(used)
				more = put("a flipped bit", place, []byte{good[place] ^ 1<<random.IntN(8)})
			}
			if !more {
				return
			}
		}
	}
}

// Sweep calls check with each variant of a file in its place, and then restores the file.
func Sweep(t testing.TB, path, foreign string, flips int, check func(damage string)) {
	t.Helper()
	read := func(path string) []byte {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	write := func(data []byte) {
		_ = os.Remove(path) // ext4 would flush a file that is overwritten
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	good := read(path)
	defer write(good)
	for damage, bad := range Variants(good, read(foreign), flips) {
		write(bad)
		check(damage)
	}
}
