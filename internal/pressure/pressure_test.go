package pressure

import "testing"

// The flags need a privilege that containers lack, so the trial guest-writeback checks them.

func TestOnlyTheProgramIsLocked(t *testing.T) {
	for line, want := range map[string]uintptr{
		"00400000-01800000 r-xp 00000000 fe:00 1234 /usr/bin/pstorage\n":         0x1400000,
		"01800000-01801000 r--p 01400000 fe:00 1234 /opt/my programs/pstorage\n": 0x1000,
		"03000000-03001000 rw-p 02c00000 fe:00 1234 /usr/bin/pstorage\n":         0,
		"7f0000000000-7f0040000000 r--s 00000000 fe:00 99 /data/state.db\n":      0,
		"7ffd00000000-7ffd00002000 r-xp 00000000 00:00 0 [vdso]\n":               0,
		"\n": 0,
	} {
		if _, length, ok := readOnlyFile(line); ok != (want > 0) || ok && length != want {
			t.Errorf("%q: %#x bytes, %v; want %#x", line, length, ok, want)
		}
	}
}
