package rbd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
)

// recorder describes the changes that it receives, and checks that they lie within the image.
type recorder struct {
	t    *testing.T
	size int64
	log  []string
}

func (r *recorder) note(kind string, offset, length int64) {
	if offset < 0 || length < 0 || offset+length > r.size {
		r.t.Fatalf("%d bytes at %d of %d", length, offset, r.size)
	}
	r.log = append(r.log, fmt.Sprint(kind, offset, "+", length))
}

func (r *recorder) Write(ctx context.Context, offset, length int64, data io.Reader) error {
	r.note("w", offset, length)
	return Discard{}.Write(ctx, offset, length, data)
}

func (r *recorder) Zero(_ context.Context, offset, length int64) error {
	r.note("z", offset, length)
	return nil
}

func decode(t *testing.T, data []byte) (string, error) {
	r, err := NewReader(bufio.NewReader(bytes.NewReader(data)))
	to := &recorder{t: t}
	for err == nil && r.More() {
		var h Header
		if h, err = r.Next(); err == nil {
			to.size, to.log = h.Size, append(to.log, fmt.Sprint(h))
			_, err = r.Apply(t.Context(), to)
		}
	}
	return strings.Join(to.log, " "), err
}

// golden has what the files in testdata contain. The rbd of Ceph 16.2 wrote them.
var golden = map[string]string{
	"increment.diff": "{one two 8388608} z0+10 w4194304+12",
	"image.export":   "{ one 4194304} w0+10 {one two 8388608} z0+10 w4194304+12 {two  8388608}",
}

func readGolden(t testing.TB, name string) []byte {
	data, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestStreamsOfCephAreReadOnlyInFull(t *testing.T) {
	for name, want := range golden {
		data := readGolden(t, name)
		if got, err := decode(t, data); got != want || err != nil {
			t.Errorf("%s: %s, %v", name, got, err)
		}
		for n := range len(data) {
			if _, err := decode(t, data[:n]); !errors.Is(err, ErrTruncated) {
				t.Errorf("%d bytes of %s: %v", n, name, err)
			}
		}
	}
}

func TestUnusualRecords(t *testing.T) {
	number := func(n byte) string { return string([]byte{n, 0, 0, 0, 0, 0, 0, 0}) }
	v1, v2 := bannerV1+"s"+number(100), bannerV2+"s"+number(8)+number(100)
	for data, want := range map[string]string{
		v1 + "z" + number(90) + number(20) + "e":  "z90+10",
		v2 + "?" + number(2) + "..e":              "{  100}",
		v1 + "?":                                  "unknown record",
		v1 + "ee":                                 "data follows the end",
		v1 + "w" + number(99) + number(2) + "..e": "exceed the image size",
		v1 + "z" + strings.Repeat("\xff", 8) + number(2) + "e":   "too large",
		v1 + "z" + number(0) + number(1) + "s" + number(1) + "e": "follows the data",
		v2 + "w" + number(16) + number(0) + number(1) + ".e":     "announces 16",
		bannerV1 + "f\xff\xff\xff\xff":                           "a snapshot name has",
		bannerV1 + "e":                                           "size is missing",
		"rbd diff v3\n":                                          "unsupported version",
	} {
		got, err := decode(t, []byte(data))
		if err != nil {
			got = err.Error()
		}
		if !strings.HasSuffix(got, want) && !(errors.Is(err, ErrFormat) && strings.Contains(got, want)) {
			t.Errorf("%q: %s; want %s", data, got, want)
		}
	}
}

// Whatever is accepted stays within the image, and is not accepted without its last byte.
func FuzzReader(f *testing.F) {
	for name := range golden {
		f.Add(readGolden(f, name))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, err := decode(t, data)
		if err == nil {
			_, err = decode(t, data[:len(data)-1])
		}
		if !errors.Is(err, ErrFormat) && !errors.Is(err, ErrTruncated) {
			t.Errorf("got %v", err)
		}
	})
}
