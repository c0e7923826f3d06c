package chunk

import (
	_ "unsafe" // for go:linkname

	"golang.org/x/sys/cpu"
)

// hashUsesAVX512 is the switch of package xxh3, which has no option for it.
//
//go:linkname hashUsesAVX512 github.com/zeebo/xxh3.hasAVX512
var hashUsesAVX512 bool

// hashPrefersAVX512 is that package's own choice.
var hashPrefersAVX512 bool

// Skylake and Cascade Lake lower a core's clock after 512-bit multiplications, which slows down
// everything else on that core. They lack VBMI2. AVX2 computes the same hash.
func init() {
	hashPrefersAVX512 = hashUsesAVX512
	hashUsesAVX512 = hashPrefersAVX512 && cpu.X86.HasAVX512VBMI2
}
