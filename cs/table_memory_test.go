package cs

import "testing"

func TestTablesFitTheMemoryOfHostAndProcess(t *testing.T) {
	for _, test := range []struct {
		host, process, want int64 // MiB
		servers             int
	}{{1 << 10, 768, 32, 0}, {8 << 10, 768, 128, 0}, {256 << 10, 768, 384, 0}, {256 << 10, 768, 128, 3}, {256 << 10, 4096, 2048, 1}} {
		if got := tableMemoryFor(test.host<<20, test.process<<20, test.servers) >> 20; got != test.want {
			t.Errorf("%+v: got %d MiB", test, got)
		}
	}
}
