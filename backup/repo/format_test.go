package repo

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"pstorage/backup/objects/objectstest"
)

var update = flag.Bool("update", false, "write the golden repository, which only a new format version may need")

const goldenFile = "testdata/v1.json"

var (
	goldenImage       = newGoldenImage(2*tebibyte+512, 0, 2, span(2)).filled(2, 3).with(3*pagesPerBlock+9, 8).with(2*tebibyte/page, 9)
	goldenDescription = Description{Volume: "dir/vm", Snapshot: ID{1}, Created: time.Unix(1700000000, 0).UTC(), Group: ID{2}, GroupSize: 1,
		Metadata: json.RawMessage(`{"a":1}`)}
)

// newGoldenImage is newImage with the data of the golden file, whatever other tests generate.
func newGoldenImage(size int64, blocks ...int64) image {
	m := newImage(size, blocks...)
	m.content = func(seed uint64, n int) []byte {
		var key [32]byte
		binary.LittleEndian.PutUint64(key[:], seed)
		data := make([]byte, n)
		rand.NewChaCha8(key).Read(data)
		return data
	}
	return m
}

// writeGolden stores a repository with a patch, a rewritten pack, a running pin and a pin in the
// trash.
func writeGolden(t *testing.T) {
	f := newFixture(t)
	old := f.save("dir/vm", newGoldenImage(goldenImage.size, 0, 1, 2).filled(2, 3), saved{})
	_, err := f.Create(t.Context(), Source{Description: goldenDescription, Device: goldenImage, Base: old.Backup, Changed: goldenImage.since(old.image)})
	f.ok(err)
	f.delete(old)
	f.prune(PruneOptions{})
	f.delete(f.save("deleted", newImage(BlockSize, 0), saved{}))
	f.ok(f.memory.Delete(t.Context(), reserveKey))
	all := map[string][]byte{}
	for info, err := range f.memory.List(t.Context(), "") {
		f.ok(err)
		all[info.Key] = must(f.memory.Get(t.Context(), info.Key))
	}
	f.ok(os.WriteFile(goldenFile, append(must(json.MarshalIndent(all, "", "\t")), '\n'), 0o644))
}

func readGolden(t testing.TB) (all map[string][]byte) {
	data, err := os.ReadFile(goldenFile)
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestTheGoldenRepositoryOpens(t *testing.T) {
	if *update {
		writeGolden(t)
	}
	f := fixture{t: t, memory: objectstest.NewMemory()}
	for key, data := range readGolden(t) {
		f.memory.Replace(key, data)
	}
	var err error
	f.Repository, err = Open(t.Context(), f.memory, password)
	f.ok(err)
	if result := f.prune(PruneOptions{Grace: DefaultGrace}); result != (PruneResult{Waiting: 1}) {
		t.Errorf("prune: %+v", result)
	}
	f.isHealthy()
	found := 0
	for b, err := range f.Backups(t.Context(), "dir/vm") {
		f.ok(err)
		if found++; !bytes.Equal(must(json.Marshal(b.Description)), must(json.Marshal(goldenDescription))) || b.Sequence != 2 {
			t.Errorf("%+v", b)
		}
		f.restores(saved{b, goldenImage})
	}
	if found != 1 {
		t.Errorf("found %d backups", found)
	}
}

func TestALaterFormatIsRefused(t *testing.T) {
	f := newFixture(t)
	later := f.config
	later.Version++
	f.memory.Replace(configKey, later.encode())
	_, err := Open(t.Context(), f.memory, password)
	f.fails(err, ErrVersion)
}

// FuzzDecoders checks that each decoder accepts only what its encoder produces. It seals the input
// first, since authentication would otherwise reject everything.
func FuzzDecoders(f *testing.F) {
	k := deriveKeys(make([]byte, keySize))
	c := newCodec(k)
	builder := packBuilder{}
	blob := builder.add(digest{1}, 3, nil)
	blob.length = 100
	f.Add(readGolden(f)[configKey])
	f.Add(node{{content{ref: blob}, 7, 1}, {content{blob, patch{blob, bitSet{5}}}, 9, 1}}.encode())
	f.Add(builder.table)
	f.Add(c.compressor().EncodeAll(make([]byte, 2*BlockSize), []byte{encodingZstd}))
	f.Add([]byte(backupsDir + name{}.String()))
	f.Fuzz(func(t *testing.T, data []byte) {
		if cfg, err := decodeConfig(data); err == nil && !bytes.Equal(cfg.encode(), data) {
			t.Error("the configuration changed")
		}
		if n, ok := decodeNode(data); ok && !bytes.Equal(n.encode(), data) {
			t.Error("the node changed")
		}
		if r, ok := parseRoot(backupsDir, string(data)); ok && !bytes.HasSuffix(data, []byte(r.name.String())) {
			t.Error("the name changed")
		}
		for _, object := range [][]byte{data, (&packBuilder{table: data}).finish(k)} {
			blobs, _ := k.decodeTable(packID{}, object, int64(len(object)))
			if slices.ContainsFunc(blobs, func(b ref) bool { return int64(b.offset)+int64(b.length) > int64(len(object)) }) {
				t.Error("a blob lies outside its pack")
			}
		}
		var id digest
		if _, ok := c.openBlob(new(blobBuffer), id, newAEAD(mac(k.blobs, id[:])).Seal(nil, nil, data, nil)); ok {
			t.Error("a blob with another digest was accepted")
		}
	})
}
