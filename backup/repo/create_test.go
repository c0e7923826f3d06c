package repo

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/backup/objects"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

func TestIncrementsAcrossTheWholeTree(t *testing.T) {
	f := newFixture(t)
	const last = 10*tebibyte/BlockSize - 1
	first := f.save("vm", newImage(10*tebibyte-512, 0, 1, fanout-1, fanout, span(2)-1, span(2), last), saved{})
	changed := first.image.with(5, 77).with(fanout*pagesPerBlock, 0).with(span(2)*pagesPerBlock, 0)
	changed.size += tebibyte + 512
	second := f.save("vm", changed.with(changed.size/page-1, 78), first)
	empty := f.save("vm", newImage(changed.size), second)
	f.restores(first, second, empty, f.save("file", newImage(0), saved{}), f.save("renamed", second.image, second))
	if second.Stats.Read != 4*BlockSize || second.Stats.Data != 6*BlockSize || empty.Stats.Data != 0 || empty.Stats.Uploaded != 0 {
		t.Errorf("second: %+v, empty: %+v", second.Stats, empty.Stats)
	}
	f.isHealthy()
}

func TestZeroedRangesAreNotRead(t *testing.T) {
	f := newFixture(t)
	first := f.save("vm", newImage(tebibyte, 0, 1, 2, 5000, 5001), saved{})
	const from, to = page, 5001 * BlockSize
	now := newImage(tebibyte, 0, 5001)
	b, err := f.Create(t.Context(), Source{Description: first.Description, Device: now, Base: first.Backup,
		Changed: func(_ context.Context, offset, length int64, _ int) ([]block.Extent, error) {
			if offset > 0 {
				return []block.Extent{{Offset: offset, Length: length}}, nil
			}
			return []block.Extent{{Length: from}, {Offset: from, Length: to - from, Allocated: true, Zero: true}}, nil
		}})
	f.ok(err)
	if f.restores(saved{b, now}); b.Stats.Read != BlockSize {
		t.Errorf("read %d bytes, want only the block in which the zeros begin", b.Stats.Read)
	}
}

func TestIncompressibleDataAndRandomAccess(t *testing.T) {
	effort.Slow(t)
	f := newFixture(t)
	f.packSize = defaultPackSize
	m := newImage(20*BlockSize + 512)
	for n := range int64(11 * pagesPerBlock) {
		m.pages[n+2*pagesPerBlock] = uint64(n) + 1
	}
	s := f.save("vm", m.with(20*pagesPerBlock, 9), saved{})
	f.restores(s)
	var offsets []int64
	f.ok(f.Read(t.Context(), s.Backup, 12*BlockSize+512, func(offset int64, data []byte) error {
		if offsets = append(offsets, offset); !bytes.Equal(data, s.image.bytes(offset, int64(len(data)))) {
			return errWrongData
		}
		return nil
	}))
	if !slices.Equal(offsets, []int64{12*BlockSize + 512, 20 * BlockSize}) {
		t.Errorf("a resumed read got the offsets %v", offsets)
	}

	d := f.Device(s.Backup)
	for _, r := range []*block.Request{blocktest.Read(BlockSize+512, 3*BlockSize), blocktest.Read(19*BlockSize, BlockSize+512)} {
		if blocktest.Must(t, d, r); !bytes.Equal(r.Data, s.image.bytes(r.Offset, r.Length)) {
			t.Errorf("wrong data at %d", r.Offset)
		}
	}
	extents, err := d.Extents(t.Context(), 512, d.Size(), 3)
	f.ok(err)
	if want := []block.Extent{{Offset: 512, Length: 2*BlockSize - 512, Zero: true}, {Offset: 2 * BlockSize, Length: 11 * BlockSize, Allocated: true},
		{Offset: 13 * BlockSize, Length: 7 * BlockSize, Zero: true}}; !slices.Equal(extents, want) {
		t.Errorf("extents: %v", extents)
	}
	write, beyond, late := blocktest.Write(0, make([]byte, 512)), blocktest.Read(d.Size(), 512), blocktest.Read(0, 512)
	blocktest.Do(d, write, beyond)
	f.ok(d.Close())
	blocktest.Do(d, late)
	f.fails(write.Err, block.ErrReadOnly)
	f.fails(beyond.Err, block.ErrRange)
	f.fails(late.Err, block.ErrClosed)
}

func TestEqualBlocksAreStoredOnce(t *testing.T) {
	effort.Slow(t)
	f := newFixture(t)
	repeated := newImage(tebibyte)
	for n := range int64(20) {
		repeated.pages[n*pagesPerBlock] = 1000
	}
	template := f.save("template", newImage(tebibyte, firstBlocks(minBlocksForDonors)...), saved{})
	blank := f.save("copy", newImage(tebibyte), saved{})
	for what, s := range map[string]saved{
		"repeated blocks":    f.save("repeated", repeated, saved{}),
		"a clone":            f.save("clone", template.image.with(1, 99), saved{}),
		"a large increment":  f.save("copy", template.image, blank),
		"a moved block":      f.save("template", template.image.with(100*pagesPerBlock, 3), template),
		"a lost base":        f.save("template", template.image, saved{}),
		"a volume that grew": f.save("template", image{2 * tebibyte, template.image.pages, template.image.content}, template),
	} {
		if f.restores(s); s.Stats.Uploaded > 3*page {
			t.Errorf("%s: uploaded %d bytes", what, s.Stats.Uploaded)
		}
	}
}

func TestNothingIsStoredInTheClear(t *testing.T) {
	f := newFixture(t)
	s := f.save("secret-volume", newImage(BlockSize, 0), saved{})
	keys, _ := f.objects("")
	for _, key := range keys {
		data, err := f.memory.Get(t.Context(), key)
		if f.ok(err); bytes.Contains(append(data, key...), []byte("secret")) || bytes.Contains(data, s.image.bytes(100, 16)) {
			t.Errorf("%s reveals the name or the data", key)
		}
	}
}

func TestRequestsDoNotGrowWithTheRepository(t *testing.T) {
	f := newFixture(t)
	var requests atomic.Int64
	counted := f.through(func(_, _ string, send func() error) error { requests.Add(1); return send() })
	s := f.save("vm", newImage(BlockSize, 0), saved{})
	next := func(seed uint64) int64 {
		requests.Store(0)
		for latest, err := range counted.Backups(t.Context(), "vm") {
			if f.ok(err); latest.ID != s.ID {
				t.Fatalf("the latest backup is %d, want %d", latest.Sequence, s.Sequence)
			}
			break
		}
		var err error
		s, err = save(t.Context(), counted, "vm", s.image.with(1, seed), s)
		f.ok(err)
		return requests.Load()
	}
	early := next(1)
	for range 1200 { // empty backups are enough to fill the listings
		f.save("vm", newImage(BlockSize), saved{newFakeBase(s), newImage(BlockSize)})
	}
	s = f.save("vm", s.image, s)
	if late := next(2); late != early || early > 13 {
		t.Errorf("the second backup took %d requests, and backup %d took %d", early, s.Sequence, late)
	}
}

// newFakeBase returns a base without blocks that passes for an existing backup.
func newFakeBase(s saved) *Backup {
	b := *s.Backup
	b.tree = ref{}
	return &b
}

func TestABackupIsKilledAtEachRequest(t *testing.T) {
	effort.Slow(t)
	for request := int64(1); ; request++ {
		f := newFixture(t)
		first := f.save("vm", newImage(tebibyte, 20), saved{})
		next := newImage(tebibyte, append(firstBlocks(7), 20)...)
		before := f.packBytes()
		_, err := save(t.Context(), f.killedAt(request), "vm", next, first)
		if err == nil {
			return
		}
		f.fails(err, errKilled)
		f.prune(PruneOptions{})
		second := f.save("vm", next, first)
		f.restores(first, second)
		if f.isHealthy(); f.packBytes()-before > 9*page {
			t.Errorf("request %d: 7 pages took %d bytes, so the first upload was not reused", request, f.packBytes()-before)
		}
	}
}

func TestAppendOnlyCredentials(t *testing.T) {
	f := newFixture(t)
	appendOnly := f.through(func(method, _ string, send func() error) error {
		if method == "delete" {
			return objects.ErrDenied
		}
		return send()
	})
	first, err := save(t.Context(), appendOnly, "vm", newImage(tebibyte, 0), saved{})
	f.ok(err)
	second, err := save(t.Context(), appendOnly, "vm", newImage(tebibyte, 1), first)
	f.ok(err)
	f.fails(appendOnly.Delete(t.Context(), first.Backup), objects.ErrDenied)
	_, err = appendOnly.Prune(t.Context(), PruneOptions{})
	f.fails(err, objects.ErrDenied)
	f.prune(PruneOptions{})
	f.restores(first, second)
}

func TestAStalledBackupIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.packSize = defaultPackSize
		stalled := f.through(func(method, key string, send func() error) error {
			err := send()
			if method == "put" && strings.HasPrefix(key, packsDir) {
				time.Sleep(abandonAfter)
				f.prune(PruneOptions{})
				time.Sleep(abandonedGrace)
				f.prune(PruneOptions{})
			}
			return err
		})
		_, err := save(t.Context(), stalled, "vm", newImage(tebibyte, 0), saved{})
		if keys, _ := f.objects(backupsDir); err == nil || len(keys) > 0 || f.packBytes() > 0 {
			t.Errorf("error %v, backups %v, %d bytes in packs", err, keys, f.packBytes())
		}
	})
}

func TestASlowBackupWithoutNewBlocksIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		first := f.save("vm", newImage(tebibyte, firstBlocks(4)...), saved{})
		b, err := f.Create(t.Context(), Source{Description: first.Description, Device: first.image, Progress: func(int64) {
			time.Sleep(abandonAfter / 2)
			f.prune(PruneOptions{})
		}})
		f.ok(err)
		f.restores(saved{b, first.image})
	})
}

func TestInitAndOpen(t *testing.T) {
	f := newFixture(t)
	ctx := t.Context()
	s := f.save("vm", newImage(BlockSize, 0), saved{})
	_, err := Open(ctx, f.memory, []byte("wrong"))
	f.fails(err, ErrPassword)
	_, err = Init(ctx, f.memory, password)
	f.fails(err, ErrInitialized)

	f.alter(configKey, flipFirst)
	opened, err := Open(ctx, f.memory, password)
	f.ok(err)
	f.ok(restore(ctx, opened, s))
	f.ok(f.memory.Delete(ctx, configKey))
	if problems := f.check(0).Problems; len(problems) != 1 {
		t.Errorf("problems: %q", problems)
	}
	f.isHealthy()

	f.ok(errors.Join(f.memory.Delete(ctx, configKey), f.memory.Delete(ctx, configCopyKey)))
	_, err = Open(ctx, f.memory, password)
	f.fails(err, ErrNoRepository)
	_, err = Init(ctx, f.memory, password)
	f.fails(err, ErrInitialized)
}

func TestTwoHostsInitializeAtOnce(t *testing.T) {
	f := newFixture(t)
	late := hookedStore{f.memory, func(method, _ string, send func() error) error {
		if method == "list" { // it ran before the other host wrote anything
			return nil
		}
		return send()
	}}
	_, err := initWithCost(t.Context(), late, password, cheapCost)
	f.fails(err, ErrInitialized)
	f.isHealthy()
}
