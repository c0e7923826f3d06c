package cs

import "testing"

func TestChunkFilesFitTheOpenFileLimit(t *testing.T) {
	const refused = 0
	for _, test := range []struct{ limit, servers, want int }{
		{1 << 30, 0, 65536}, {524288, 0, 65536}, {65536, 0, 10240}, {20000, 0, 9744},
		{1024, 0, 256}, {1024, 3, 85}, {640, 1, 64}, {639, 1, refused}, {1024, 12, refused},
	} {
		if got, err := chunkFilesFor(test.limit, test.servers); got != test.want || (err != nil) != (test.want == refused) {
			t.Errorf("%+v: got %d, %v", test, got, err)
		}
	}
}
