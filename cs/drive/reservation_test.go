package drive

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/itest/harness/loopdisk"
)

func TestAMarkKeepsItsFormat(t *testing.T) {
	const golden = "pstorage reservation held NONCE boot:5:1a3"
	m, data := mark{held, "NONCE", "boot:5:1a3"}, append([]byte(golden), make([]byte, 4096-len(golden))...)
	if decodeMark(data) != m || !bytes.Equal(m.encode(), data) || contenderAt != 24<<10 || holderAt != 28<<10 {
		t.Errorf("%+v", decodeMark(data))
	}
}

func FuzzMark(f *testing.F) {
	f.Add([]byte("pstorage reservation held NONCE boot:5:1a3"))
	f.Fuzz(func(t *testing.T, data []byte) {
		area := make([]byte, tableArea)
		copy(area[sector:], data)
		leavesMarksUnused(area)
		if m := decodeMark(data[:min(len(data), sector)]); decodeMark(m.encode()) != m {
			t.Errorf("%+v has become %+v", m, decodeMark(m.encode()))
		}
	})
}

// path is one host's way to a shared disk. With delays, each request takes a while.
type path struct {
	blocks *sync.Map
	delays *rand.Rand
}

func (p path) read(at int64) (mark, error) {
	p.wait()
	stored, _ := p.blocks.LoadOrStore(at, mark{})
	return stored.(mark), nil
}

func (p path) write(at int64, m mark) error {
	p.wait()
	p.blocks.Store(at, m)
	return nil
}

func (p path) wait() {
	if p.delays != nil {
		time.Sleep(time.Duration(p.delays.Int64N(int64(time.Microsecond) << p.delays.IntN(12))))
	}
}

func (p path) sight() sighting {
	m, _ := p.read(holderAt)
	return sighting{m, time.Now()}
}

func TestOnlyOneHostActsOnWhatItHasInspected(t *testing.T) {
	var successes int64
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			var blocks sync.Map
			var changes atomic.Int64
			var hosts sync.WaitGroup
			for i := range uint64(3) {
				hosts.Go(func() {
					disk := path{&blocks, rand.New(rand.NewPCG(seed, i))}
					for range 3 {
						seen, inspected := disk.sight(), changes.Load()
						r, err := reserve(t.Context(), disk, fmt.Sprint(i), seen)
						if err != nil {
							continue
						}
						time.Sleep(renewInterval / 2)
						if changes.Add(1) != inspected+1 {
							t.Errorf("seed %d: host %d has overlooked another host's change", seed, i)
						}
						r.release()
					}
				})
			}
			hosts.Wait()
			successes += changes.Load()
		})
	}
	if successes < 300 {
		t.Errorf("only %d reservations have succeeded", successes)
	}
}

func TestAReservationEndsWithItsHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := path{blocks: &sync.Map{}}
		take := func(locker string, wait time.Duration, want error) *reservation {
			t.Helper()
			began := time.Now()
			r, err := reserve(t.Context(), disk, locker, disk.sight())
			if !errors.Is(err, want) || time.Since(began) != wait {
				t.Fatalf("host %s, after %v: %v", locker, time.Since(began), err)
			}
			return r
		}
		halt := func(r *reservation) { close(r.stop); <-r.done }
		killed := take("a", 0, nil)
		take("b", staleTimeout, errContended)
		halt(killed)
		stalled := take("a", 0, nil)
		halt(stalled)
		take("b", staleTimeout, nil).release()
		take("c", 0, nil).release()
		if stalled.renew() == nil {
			t.Error("a host that was taken for dead continues")
		}
	})
}

// twoHosts claims a disk through two devices, as two hosts do that share it.
func twoHosts(t *testing.T, loop *loopdisk.Disk) (first, second *Claim) {
	other := loopdisk.New(t)
	other.File = loop.File
	return claim(t, loop), claim(t, other.Plug(""))
}

func TestASharedDiskIsFormattedAndMountedOnce(t *testing.T) {
	for _, filesystem := range []string{"ext4", "xfs"} {
		ctx, dir, loop := t.Context(), t.TempDir(), loopdisk.New(t).Plug("")
		o := Options{Filesystem: filesystem, Name: PlainName, Discard: true, Boot: true}
		a, b := twoHosts(t, loop)
		v, _, err := a.Prepare(ctx, permit(t, a), o)
		must(t, err)
		a.Release()
		if _, _, err := b.Prepare(ctx, permit(t, b), o); !errors.Is(err, ErrInUse) {
			t.Fatalf("%s was formatted twice: %v", filesystem, err)
		}

		a, b = twoHosts(t, loop)
		must(t, a.Mount(ctx, v, dir+"/a"))
		a.Release()
		if err := b.Mount(ctx, v, dir+"/b"); !errors.Is(err, ErrInUse) {
			t.Fatalf("%s was mounted twice: %v", filesystem, err)
		}
		must(t, errors.Join(b.exclude(), b.Refresh(ctx)))
		if isClean(b.Disk.Path(), v) {
			t.Errorf("%s looks unmounted to the other host", filesystem)
		}
		must(t, errors.Join(Unmount(dir+"/a"), RemoveMountPoint(dir+"/a")))
	}
}

func TestAMountWritesNoMarkOverOtherData(t *testing.T) {
	const partition = `type=linux, start=1MiB, name=pstorage' | sfdisk -q "$FILE"; `
	for _, script := range []string{
		onePartition,
		"echo 'label: gpt\ntable-length: 256\n" + partition,
		"echo 'label: gpt\n" + partition + `echo loader | dd of="$FILE" conv=notrunc bs=1K seek=25; `,
	} {
		loop, dir := loopdisk.New(t), t.TempDir()+"/mount"
		const sum = `head -c 1M "$FILE" | cksum`
		before := loop.Shell(script + `mkfs.ext4 -qF -E offset=1048576 "$FILE" 50M; ` + sum)
		c := claim(t, loop.Plug(""))
		must(t, errors.Join(c.Mount(t.Context(), c.Content.Volumes[0], dir), Unmount(dir), RemoveMountPoint(dir)))
		if c.Release(); !bytes.HasSuffix([]byte(before), []byte(loop.Shell(sum))) {
			t.Errorf("%s: the disk was changed", script)
		}
	}
}

func TestADiskThatWasOnlyReservedIsEmpty(t *testing.T) {
	loop := loopdisk.New(t).Plug("")
	c := claim(t, loop)
	must(t, c.reserve(t.Context()))
	if c.Release(); content(t, loop).HasData() {
		t.Error("the marks count as data")
	}
}
