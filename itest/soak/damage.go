package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"slices"

	"pstorage/admin/views"
	"pstorage/cs/chunk"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/nbd"
)

const (
	coldVolume = "cold" // is written once, so that no resync repairs it by chance
	coldBytes  = 16 << 20
	// damagedPerDisk is how many files of each disk are damaged, besides those of coldVolume.
	damagedPerDisk = 3
)

var coldData = blockdata.Colliding(1, coldBytes)

// store returns an action that creates a volume with data.
func (s *site) store(volume string, data []byte, flags ...string) action {
	return func(ctx context.Context) error {
		create := append([]string{"create", volume, "-s", fmt.Sprint(len(data)), "--chunk-size", "1M"}, flags...)
		if err := s.admin().command(create...)(ctx); err != nil {
			return err
		}
		client, err := nbd.Connect(s.admin().uri(volume))
		if err != nil {
			return err
		}
		return errors.Join(client.Write(data, 0), client.Flush(), client.Close())
	}
}

// read returns the first bytes of a volume. A host prefers its own replicas.
func (h *host) read(volume string, length int) ([]byte, error) {
	client, err := nbd.Connect(h.uri(volume))
	if err != nil {
		return nil, err
	}
	data := make([]byte, length)
	return data, errors.Join(client.Read(data, 0), client.Close())
}

func (h *host) verifyCold(context.Context) error {
	data, err := h.read(coldVolume, coldBytes)
	if err != nil || bytes.Equal(data, coldData) {
		return err
	}
	var wrong []int
	for at := 0; at < coldBytes; at += sectorBytes {
		if !bytes.Equal(data[at:][:sectorBytes], coldData[at:][:sectorBytes]) {
			wrong = append(wrong, at)
		}
	}
	return fmt.Errorf("%s reads %d wrong sectors from %s, at offsets %#x to %#x; the first begins with %x",
		h.name, len(wrong), coldVolume, wrong[0], wrong[len(wrong)-1], data[wrong[0]:][:16])
}

// damage overwrites sectors of chunk files on all disks of one host, of which one is offline
// meanwhile. A scrub must then repair the rest of the damage, because the next host's turn may
// come.
func (s *soak) damage(ctx context.Context, meanwhile action) error {
	h := s.anyHost(nil)
	offline := pick(s.rnd, h.data)
	log.Print("    ", h.name)
	cold, err := s.site.volume(ctx, coldVolume)
	if err := errors.Join(err, h.stop(chunkServerName(offline))); err != nil {
		return err
	}
	for _, d := range h.data {
		all := d.chunkFiles("*")
		s.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, path := range slices.Concat(d.filesOf(cold), all[:min(len(all), damagedPerDisk)]) {
			sector := pick(s.rnd, [][]byte{make([]byte, sectorBytes), coldData[sectorBytes:][:sectorBytes]})
			if err := overwriteSector(path, pick(s.rnd, []region{headerRegion, tableRegion, tableRegion, dataRegion}), sector); err != nil {
				return err
			}
		}
	}
	return sequence(ctx, h.startChunkServer(offline), s.site.awaitHealthy, h.verifyCold, meanwhile,
		s.site.admin().command("scrub", "--wait"), s.site.awaitHealthy, s.site.loseData)
}

// region returns the offset of a part of a chunk file.
type region func(chunk.Header) int64

func headerRegion(chunk.Header) int64 { return 0 }
func tableRegion(chunk.Header) int64  { return chunk.HeaderSize }
func dataRegion(h chunk.Header) int64 { return h.DataOffset(0) }

// overwriteSector ignores a file that was just removed, or whose header is not valid.
func overwriteSector(path string, at region, sector []byte) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	raw := make([]byte, chunk.HeaderSize)
	n, _ := file.ReadAt(raw, 0)
	header, err := chunk.DecodeHeader(raw[:n])
	if err != nil {
		return nil
	}
	_, err = file.WriteAt(sector, at(header))
	return errors.Join(err, file.Sync())
}

// loseData damages the only replica of a new volume. Reads must fail, and stat must name the
// volume.
func (s *site) loseData(ctx context.Context) error {
	const name, size = "unprotected", 1 << 20
	if err := s.store(name, coldData[:size], "--replicas", "1")(ctx); err != nil {
		return err
	}
	volume, err := s.volume(ctx, name)
	for _, d := range s.dataDisks() {
		for _, path := range d.filesOf(volume) {
			err = errors.Join(err, overwriteSector(path, dataRegion, make([]byte, sectorBytes)))
		}
	}
	if err != nil {
		return err
	}
	if _, err := s.admin().read(name, size); err == nil {
		return errors.New("a damaged block without another replica was read")
	}
	reported := s.checkStatus(func(state views.Status) error {
		if state.Health == healthy || !slices.ContainsFunc(state.Conditions, func(c views.Condition) bool { return slices.Contains(c.Objects, name) }) {
			return fmt.Errorf("%s cannot be read, but the cluster is %s with %+v", name, state.Health, state.Conditions)
		}
		return nil
	})
	return sequence(ctx, reported, s.admin().command("rm", name, "--force"))
}

// chunkFiles returns the chunk files in the directories that match a pattern.
func (d disk) chunkFiles(directory string) []string {
	files, _ := filepath.Glob(chunkServerDir(d) + "/store/chunks/*/" + directory + "/*") // fails only for a bad pattern
	return files
}

func (d disk) filesOf(v views.Volume) []string { return d.chunkFiles(fmt.Sprintf("%016x-*", v.ID)) }
