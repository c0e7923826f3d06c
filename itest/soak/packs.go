package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
)

const (
	archiveName  = "archive"
	archiveBytes = 48 << 20
	unpacked     = "encoding=none compression=none"
)

// conversions switches erasure coding and compression on and off. The guests never rest, so it also
// keeps an archive: a volume that is written now and then, and compared with a model.
type conversions struct {
	site     *site
	settings []string       // that each volume goes through; empty: nothing is converted
	turn     map[string]int // by volume
	archive  *expected.Volume
	// The leader's counters start again with each election, so the totals are lower bounds.
	last, total views.Packing
}

func newConversions(s *site, scheme string) *conversions {
	c := &conversions{site: s, turn: map[string]int{}, archive: expected.New(archiveBytes, 1)}
	if scheme != "" {
		coded := "encoding=" + scheme
		c.settings = []string{coded + " compression=none", coded + " compression=zstd", coded + " compression=zstd", "encoding=none compression=zstd", unpacked}
	}
	return c
}

// prepare creates the archive, and has chunks packed even if that saves nothing.
func (c *conversions) prepare(ctx context.Context) error {
	if len(c.settings) == 0 {
		return nil
	}
	admin := c.site.admin()
	return sequence(ctx, admin.command("set-config", "mds.pack.repack_percent=0"),
		admin.command("create", archiveName, "-s", fmt.Sprint(archiveBytes), "--chunk-size", "4M"))
}

func (c *conversions) set(volume, setting string) action {
	return c.site.admin().command(append([]string{"set-attr", volume, "--yes"}, strings.Fields(setting)...)...)
}

// advance gives a volume and the archive their next settings.
func (c *conversions) advance(ctx context.Context, volume string) error {
	actions := []action{c.useArchive}
	for _, name := range []string{volume, archiveName} {
		actions = append(actions, c.set(name, c.settings[c.turn[name]%len(c.settings)]))
		c.turn[name]++
	}
	return sequence(ctx, append(actions, c.count)...)
}

// useArchive compares the archive with its model, and changes some of it.
func (c *conversions) useArchive(context.Context) error {
	const requests = 500
	client, err := nbd.Connect(c.site.admin().uri(archiveName))
	if err != nil {
		return err
	}
	return errors.Join(c.archive.Verify(client), c.archive.Run(client, requests, nil), client.Flush(), client.Close())
}

// count adds the conversions since its last call to the totals.
func (c *conversions) count(ctx context.Context) error {
	return c.site.awaitState("stat answers", func(state views.Status) bool {
		c.add(state.Packing)
		return true
	})(ctx)
}

func (c *conversions) add(now *views.Packing) {
	if now == nil {
		return
	}
	if now.Packed < c.last.Packed || now.Repacked < c.last.Repacked || now.Unpacked < c.last.Unpacked {
		c.last = views.Packing{}
	}
	c.total.Packed += now.Packed - c.last.Packed
	c.total.Repacked += now.Repacked - c.last.Repacked
	c.total.Unpacked += now.Unpacked - c.last.Unpacked
	c.last = *now
}

// finish unpacks all volumes, so that their replicas can be compared, and reports the totals.
func (c *conversions) finish(ctx context.Context) error {
	if len(c.settings) == 0 {
		return nil
	}
	actions := []action{c.useArchive}
	for _, volume := range slices.Sorted(maps.Keys(c.turn)) {
		actions = append(actions, c.set(volume, unpacked))
	}
	noPacks := c.site.awaitState("all chunks are unpacked", func(state views.Status) bool {
		c.add(state.Packing)
		return state.Packing == nil || state.Packing.Packs == 0
	})
	if err := sequence(ctx, append(actions, noPacks, c.useArchive, c.site.admin().command("rm", archiveName, "--force"))...); err != nil {
		return err
	}
	log.Printf("at least %d chunks were packed, %d repacked and %d unpacked", c.total.Packed, c.total.Repacked, c.total.Unpacked)
	if c.total.Packed == 0 {
		return errors.New("no chunk was packed")
	}
	return nil
}
