package size

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

func TestSizesAreBinaryMultiples(t *testing.T) {
	for text, want := range map[string]uint64{
		"0": 0, "512": 512, "4K": 4096, "512M": 512 << 20, "10G": 10 << 30, "1T": 1 << 40, "2P": 2 << 50, "1.5G": 3 << 29,
		"10g": 10 << 30, "10GB": 10 << 30, "10GiB": 10 << 30, " 1M ": 1 << 20, "64MB": 64 << 20, "7E": 7 << 60, "10 GB": 10 << 30,
		"1.5K": 1536, "1.1T": 1209462792192, "0.1G": 107376640, "3.6T": 3958241861632, "0.001K": 512,
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("Parse(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
}

func TestWhatIsNoSizeIsRefused(t *testing.T) {
	for _, text := range []string{"", "G", "-1", "-1G", "1.5", "10X", "1e3G", "0x10", "1_0", "8E", "99999999999G", "NaNG", "infG", "1 0G", "+1.5G", "B", "iB"} {
		if got, err := Parse(text); err == nil {
			t.Errorf("Parse(%q) = %d, want an error", text, got)
		}
	}
}

func TestFormatIsShort(t *testing.T) {
	for n, want := range map[uint64]string{
		0: "0B", 1023: "1023B", 1024: "1KiB", 4096: "4KiB", 10 << 30: "10GiB", 105 << 30: "105GiB", 1 << 40: "1TiB", 1700 << 30: "1.7TiB",
		1<<30 - 1: "1GiB", 1<<64 - 1: "16EiB", 1023 << 20: "1023MiB",
	} {
		if got := Format(n); got != want {
			t.Errorf("Format(%d) = %q, want %q", n, got, want)
		}
	}
}

func TestPartsOfUnitsAreWholeSectors(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := fmt.Sprintf("%d.%d%c", rapid.IntRange(0, 1023).Draw(t, "number"), rapid.IntRange(1, 99).Draw(t, "part"),
			rapid.SampledFrom([]rune("MGTP")).Draw(t, "unit"))
		if n, err := Parse(text); err != nil || n == 0 || n%4096 != 0 {
			t.Fatalf("Parse(%q) = %d, %v", text, n, err)
		}
	})
}

func TestMessagesHaveSizesForPeople(t *testing.T) {
	for text, want := range map[string]string{
		"it has 10737418240 bytes and cannot shrink to 5368709120 bytes":  "it has 10GiB and cannot shrink to 5GiB",
		"it has 10737418240 bytes and cannot shrink to 10737418239 bytes": "it has 10737418240 bytes and cannot shrink to 10737418239 bytes",
		"a password has 1 to 1024 bytes, file 12345678":                   "a password has 1 to 1024 bytes, file 12345678",
		"99999999999999999999999 bytes":                                   "99999999999999999999999 bytes",
	} {
		if got := InText(text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}

func TestWholeUnitsSurviveFormatAndParse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := uint64(rapid.IntRange(1, 1023).Draw(t, "number")) << (10 * rapid.IntRange(0, 5).Draw(t, "unit"))
		if got, err := Parse(Format(n)); err != nil || got != n {
			t.Fatalf("Parse(Format(%d)) = %d, %v", n, got, err)
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("10G")
	f.Add("1.5TiB")
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := Parse(text); err == nil && n > 1<<63-1 {
			t.Fatalf("Parse(%q) = %d, beyond what a file offset can be", text, n)
		}
	})
}
