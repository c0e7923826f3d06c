package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"pstorage/itest/harness/cluster"
)

// migrationPage has the steps that the trial libvirt-migration follows.
const migrationPage = "docs/how-to/migration.md"

// The code blocks of that page, in order.
const (
	diskBlock = iota
	createBlock
	migrateBlock
	recoverBlock
	cleanUpBlock
	mappedDiskBlock
	growBlock
	qemuBlock
	pageBlocks
)

var indentedBlock = regexp.MustCompile(`\n\n((?: {4}[^\n]*\n)+)`)

// pageReader follows the page on two hosts that each run libvirtd.
type pageReader struct {
	*verifier
	libvirt *libvirt
	blocks  []string
}

// libvirtMigration creates a guest, restarts it after its host has failed, and migrates it.
func (j *runner) libvirtMigration(ctx context.Context) (string, error) {
	return j.withVerifier(ctx, func(ctx context.Context, v *verifier) (_ string, err error) {
		r, err := newPageReader(ctx, v)
		if err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, r.libvirt.close()) }()
		for _, step := range []func(context.Context) error{r.create, r.failHost} {
			if err := step(ctx); err != nil {
				return "", err
			}
		}
		pause, err := v.migrateOften(ctx, j.Mount.Migrations, func(ctx context.Context, from, _ int) error { return r.follow(ctx, migrateBlock, from, from) })
		if err != nil {
			return "", err
		}
		rounds, err := v.finish(ctx, r.libvirt)
		if err != nil {
			return "", err
		}
		said := fmt.Sprintf("a host failure and %d migrations as in %s, %d blocks written and verified, longest pause %v",
			j.Mount.Migrations, migrationPage, rounds, pause)
		return said, checkPause(pause, said)
	})
}

func newPageReader(ctx context.Context, v *verifier) (*pageReader, error) {
	page, err := os.ReadFile(migrationPage)
	if err != nil {
		return nil, err
	}
	r := &pageReader{verifier: v}
	for _, m := range indentedBlock.FindAllStringSubmatch(string(page), -1) {
		r.blocks = append(r.blocks, m[1])
	}
	if len(r.blocks) != pageBlocks {
		return nil, fmt.Errorf("%s has %d code blocks, want %d", migrationPage, len(r.blocks), pageBlocks)
	}
	if r.libvirt, err = newLibvirt(ctx, v.guestFiles, guestVolume, r.blocks[diskBlock]); err != nil {
		return nil, err
	}
	r.libvirt.enter = func(host int) []string { return v.hosts[host].Enter() }
	for i, h := range v.hosts {
		r.libvirt.names[i] = h.name
		r.libvirt.etcHosts += h.Address() + " " + h.name + "\n"
	}
	return r, os.Symlink(v.image, v.file("debian.img"))
}

// follow runs a block of the page on a host. The page's b1 is the host first, and b2 is the other.
// virsh reaches each libvirtd through a Unix socket instead of SSH.
func (r *pageReader) follow(ctx context.Context, block, host, first int) error {
	script := strings.NewReplacer("pstorage -c pcs1", r.Binary+" -c "+cluster.Name, "qemu+ssh://b2/system", "'"+r.libvirt.uri(1-first)+"'",
		"b1", r.hosts[first].name, "b2", r.hosts[1-first].name).Replace(r.blocks[block])
	return r.hosts[host].run(ctx, "env", "LIBVIRT_DEFAULT_URI="+r.libvirt.uri(host), "sh", "-exc", script)
}

func (r *pageReader) create(ctx context.Context) error {
	if err := errors.Join(r.libvirt.serve(ctx, 0), r.libvirt.serve(ctx, 1)); err != nil {
		return err
	}
	if err := r.follow(ctx, createBlock, r.on, r.on); err != nil {
		return err
	}
	return r.awaitRounds(ctx)
}

// failHost kills the guest's host, starts the guest on the other one, and brings the first back.
func (r *pageReader) failHost(ctx context.Context) error {
	dead := r.on
	if err := r.host().targetd.Pause(); err != nil { // it must neither close the volume nor fail a request
		return err
	}
	r.libvirt.cut(dead)
	r.host().targetd.Kill()
	r.on = 1 - dead
	if err := errors.Join(r.endLine(), r.follow(ctx, recoverBlock, r.on, dead)); err != nil {
		return err
	}
	if err := errors.Join(r.hosts[dead].serve(ctx), r.libvirt.serve(ctx, dead)); err != nil {
		return err
	}
	if _, err := r.libvirt.virsh(ctx, dead, "start", guestVolume); err == nil || !strings.Contains(err.Error(), "detached") {
		return fmt.Errorf("starting the guest on the fenced host: %v, want a refusal", err)
	}
	if err := r.follow(ctx, cleanUpBlock, dead, dead); err != nil {
		return err
	}
	return r.awaitRounds(ctx)
}
