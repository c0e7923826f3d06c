package forward

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/blockstore/block"
	"pstorage/target/forward/forwardpb"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// samples has every field of every message, and every error.
func samples() []proto.Message {
	all := []proto.Message{
		&forwardpb.Hello{Version: version, File: 7, Epoch: 3, Holder: "holder", Client: []byte{1, 2}, Incarnation: 4, Attempt: 5, Host: "b1", HostId: "id", Since: 6},
		&forwardpb.Welcome{Refusal: "no", AtomicMost: 1 << 20, AtomicGranularity: 4096, AtomicWithin: 1 << 26},
		&forwardpb.Request{},
		&forwardpb.Request{Id: 1, Op: uint32(block.CompareAndWrite), Flags: uint32(block.FUA | block.NoUnmap | block.Atomic), Offset: 512, Length: 2,
			Data: []byte("ab"), Compare: []byte("cd"), Extents: 9, Size: 1 << 30, Resumed: true},
		&forwardpb.Request{Id: 2, Op: uint32(block.Write), Flags: uint32(block.RetriesNoSpace)},
		&forwardpb.Reply{Id: 1, Data: []byte("ab"), Miscompare: 1, Loss: true, Goodbye: true,
			Extents: []*forwardpb.Extent{{Offset: 512, Length: 1024, Allocated: true, Zero: true}}},
	}
	for _, err := range wireErrors {
		reply := &forwardpb.Reply{Id: 2}
		setError(reply, err)
		reply.Message = ""
		all = append(all, reply)
	}
	return all
}

func mustFrame(t testing.TB, m proto.Message) []byte {
	t.Helper()
	frame, err := appendFrame(nil, m)
	if err != nil {
		t.Fatal(err)
	}
	return frame
}

func TestFramesEqualTheGoldenFile(t *testing.T) {
	const path = "testdata/frames.txt"
	var got strings.Builder
	for _, m := range samples() {
		name := fmt.Sprint(m.ProtoReflect().Descriptor().Name())
		if reply, ok := m.(*forwardpb.Reply); ok && reply.Error != 0 {
			name += ": " + errors.Unwrap(errorOf(reply)).Error()
		}
		fmt.Fprintf(&got, "%s %s\n", hex.EncodeToString(mustFrame(t, m)), name)
	}
	if *update {
		if err := os.WriteFile(path, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || got.String() != string(want) {
		t.Errorf("frames differ from %s (%v):\n%s", path, err, &got)
	}
}

func TestEveryFlippedBitIsDetected(t *testing.T) {
	frame := mustFrame(t, samples()[3])
	for bit := range 8 * len(frame) {
		damaged := bytes.Clone(frame)
		damaged[bit/8] ^= 1 << (bit % 8)
		if err := readFrame(bytes.NewReader(damaged), maxGreeting, &forwardpb.Request{}); err == nil {
			t.Errorf("bit %d was not detected", bit)
		}
	}
}

func TestUnknownErrorsAreIOErrors(t *testing.T) {
	reply := &forwardpb.Reply{}
	setError(reply, errors.New("invalid UTF-8: \xff"))
	mustFrame(t, reply)
	for _, r := range []*forwardpb.Reply{reply, {Error: 1000}} {
		if err := errorOf(r); !errors.Is(err, block.ErrIO) {
			t.Errorf("%v gives %v", r, err)
		}
	}
}

func FuzzFrame(f *testing.F) {
	for _, m := range samples() {
		f.Add(mustFrame(f, m))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range []proto.Message{&forwardpb.Hello{}, &forwardpb.Welcome{}, &forwardpb.Request{}, &forwardpb.Reply{}} {
			if readFrame(bytes.NewReader(data), maxGreeting, m) != nil {
				continue
			}
			again := m.ProtoReflect().New().Interface()
			if err := readFrame(bytes.NewReader(mustFrame(t, m)), maxMessage, again); err != nil || !proto.Equal(m, again) {
				t.Errorf("%v is read back as %v, %v", m, again, err)
			}
			if reply, ok := m.(*forwardpb.Reply); ok && (errorOf(reply) == nil) != (reply.Error == 0) {
				t.Errorf("%v gives %v", reply, errorOf(reply))
			}
		}
	})
}
