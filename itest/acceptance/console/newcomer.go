package console

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/nbd"
)

// newcomerTimeout is how long it may take from the start of the cluster to a restored volume.
const newcomerTimeout = 5 * time.Minute

// bootSector is a guest's whole system. It counts its boots in the first byte of the disk's second
// sector, and resets the machine.
var bootSector = []byte{
	0x31, 0xc0, 0x8e, 0xd8, 0x8e, 0xc0, // xor ax, ax; mov ds, ax; mov es, ax
	0xbb, 0x00, 0x80, 0xb9, 0x02, 0x00, 0xb6, 0x00, // mov bx, 8000h; mov cx, 2; mov dh, 0
	0xb8, 0x01, 0x02, 0xcd, 0x13, // read the sector to [bx]
	0xfe, 0x07, // inc byte [bx]
	0xb8, 0x01, 0x03, 0xcd, 0x13, // write it back
	0xb0, 0xfe, 0xe6, 0x64, 0xf4, // reset by the keyboard controller; hlt
	510: 0x55, 0xaa,
}

// Newcomer starts `up`, and uses nothing but the link that it prints and the commands that the
// console offers: it makes a volume, boots a guest of QEMU from it, takes a snapshot, boots again,
// and restores the snapshot.
func (t Trial) Newcomer(ctx context.Context) (said string, err error) {
	began := time.Now()
	up, err := cluster.StartUp(ctx, t.Binary, filepath.Join(t.Dir, "data"), "--console", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer up.Kill()
	link, err := up.Console(ctx)
	if err != nil {
		return "", err
	}
	authority, err := up.Run(ctx, "", "console", "authority")
	if err != nil {
		return "", err
	}
	w, err := t.open(ctx, authority)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	w.Open(link)
	w.See("Get started")
	w.look("first-start")
	if err := t.useVolume(ctx, w, up.NBD("demo")); err != nil {
		return "", err
	}
	took := time.Since(began).Round(time.Second)
	if took > newcomerTimeout {
		return "", fmt.Errorf("it took %v", took)
	}
	return fmt.Sprintf("a volume was made, used by a guest, snapshotted and restored %v after the start", took), nil
}

func (t Trial) useVolume(ctx context.Context, w *window, demo string) error {
	w.Click("Create a volume")
	w.Fill("Name", "guest")
	w.SeeIn("#line", "create guest -s 10G")
	w.look("create")
	w.Click("Create")
	w.See("qemu-img convert")
	w.look("connect")
	w.Click("Copy")
	guest := strings.Replace(w.Clipboard(), "-accel kvm ", "", 1) + " -display none -no-reboot" // the trial needs no KVM
	fill := w.Text(".command ~ .command code")
	uri := strings.TrimSuffix(demo, "demo") + "guest"
	if err := os.WriteFile(filepath.Join(t.Dir, "disk.raw"), bootSector, 0o600); err != nil || w.Err() != nil {
		return err
	}
	if err := t.boots(ctx, uri, 1, "qemu-img convert -O qcow2 -f raw disk.raw disk.qcow2", fill, guest); err != nil {
		return err
	}
	w.Click("Create snapshot")
	w.Fill("Name", "first-boot")
	w.Click("Create")
	w.See("Roll back")
	if err := t.boots(ctx, uri, 2, guest); err != nil {
		return err
	}
	w.Click("Roll back")
	w.See("All changes since its most recent snapshot will be lost.")
	w.look("question")
	w.Click("Roll back")
	w.See("rolled back guest to guest@first-boot")
	return t.boots(ctx, uri, 1)
}

// boots runs commands in a shell, and checks how many boots the volume has counted by then.
func (t Trial) boots(ctx context.Context, uri string, want byte, commands ...string) error {
	ctx, cancel := context.WithTimeout(ctx, newcomerTimeout)
	defer cancel()
	for _, line := range commands {
		shell := exec.CommandContext(ctx, "sh", "-c", "exec "+line)
		shell.Dir = t.Dir
		if out, err := shell.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", line, err, out)
		}
	}
	volume, err := nbd.Connect(uri)
	if err != nil {
		return err
	}
	defer volume.Close()
	sector := make([]byte, 512)
	if err = volume.Read(sector, 512); err == nil && sector[0] != want {
		err = fmt.Errorf("the volume has counted %d boots, and not %d", sector[0], want)
	}
	return err
}
