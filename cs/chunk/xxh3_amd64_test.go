package chunk

import (
	"testing"

	"golang.org/x/sys/cpu"
)

// The linker does not complain if a new version of package xxh3 renames its variable.
func TestTheHashSwitchIsLinked(t *testing.T) {
	if cpu.X86.HasAVX512F && !hashPrefersAVX512 {
		t.Error("hashUsesAVX512 is not the variable of package xxh3")
	}
}
