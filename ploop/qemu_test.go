package ploop

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/effort"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// qemuLab is a lab in a real folder, whose disk QEMU's programs use too.
type qemuLab struct {
	*lab
	dir string
}

func (l qemuLab) run(program string, args ...string) {
	l.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		l.t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
}

// name returns how QEMU is told which images make a state.
func (l qemuLab) name(tree *Tree, id descriptor.GUID) string {
	chain, err := tree.Chain(id)
	if err != nil {
		l.t.Fatal(err)
	}
	var below map[string]any
	for _, s := range chain {
		layer := map[string]any{"driver": "parallels", "file": map[string]any{"driver": "file", "filename": filepath.Join(l.dir, s.File)}}
		if below != nil {
			layer["backing"] = below
		} else if tree.Raw {
			layer["driver"] = "raw"
		}
		below = layer
	}
	text, err := json.Marshal(below)
	if err != nil {
		l.t.Fatal(err)
	}
	return "json:" + string(text)
}

// qemuIO is a device that notes its requests as commands of qemu-io.
type qemuIO struct {
	block.Device
	dir      string
	commands []string
}

func (q *qemuIO) Submit(batch []*block.Request) {
	for _, r := range batch {
		what := "-z"
		if r.Op == block.Write {
			data := filepath.Join(q.dir, "data"+strconv.Itoa(len(q.commands)))
			what, r.Err = "-s "+data, os.WriteFile(data, r.Data, 0o600)
		}
		q.commands = append(q.commands, "-c", fmt.Sprintf("write %s %d %d", what, r.Offset, r.Length))
	}
	block.CompleteAll(batch)
}

// qemuWrites has QEMU change the disk.
func (l qemuLab) qemuWrites(tree *Tree) {
	q := &qemuIO{dir: l.dir}
	for range 5 {
		if err := l.want[descriptor.Top].Change(l.rnd, q, 40); err != nil {
			l.t.Fatal(err)
		}
	}
	l.run("qemu-io", append(q.commands, l.name(tree, descriptor.Top))...)
	l.want[descriptor.Top].Flushed()
}

// qemuReads has QEMU check the image of a state, and read the state.
func (l qemuLab) qemuReads(tree *Tree, id descriptor.GUID) {
	if s := tree.Find(id); !tree.Raw || s.Parent != descriptor.None {
		check := exec.Command("qemu-img", "check", "-f", "parallels", filepath.Join(l.dir, s.File))
		if out, err := check.CombinedOutput(); err != nil {
			l.t.Fatalf("qemu-img check %s: %v: %s", s, err, out)
		}
	}
	raw := filepath.Join(l.dir, "raw")
	l.run("qemu-img", "convert", "-O", "raw", l.name(tree, id), raw)
	f, err := image.OpenFile(raw, false)
	if err != nil {
		l.t.Fatal(err)
	}
	plain, err := image.Open([]image.File{f}, image.Options{ReadOnly: true, RawCluster: cluster})
	if err != nil {
		l.t.Fatal(err)
	}
	defer plain.Close()
	l.want[id].Compare(l.t, plain)
}

// step writes, here and by QEMU, changes the tree, and compares all states, here and by QEMU.
func (l qemuLab) step() {
	tree := l.open()
	if err := l.write(tree); err != nil {
		l.t.Fatal(err)
	}
	l.qemuWrites(tree)
	next, err := l.change(tree)
	if errors.Is(err, ErrNotNow) {
		next = l.want
	} else if err != nil {
		l.t.Fatal(err)
	}
	tree.Close()
	l.check(next, false)
	for id := range l.want {
		l.qemuReads(tree, id)
	}
}

// SEEDS in the environment says how many disks there are.
func TestQemuAndThisPackageTakeTurnsWithADisk(t *testing.T) {
	effort.Slow(t)
	if _, err := exec.LookPath("qemu-io"); err != nil {
		t.Skip("needs qemu-img and qemu-io")
	}
	seeds, err := strconv.ParseUint(cmp.Or(os.Getenv("SEEDS"), "2"), 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	for seed := range seeds {
		// One after the other: a process that is being started has the locked files of all for a moment.
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			dir := t.TempDir()
			l := qemuLab{newLabIn(t, seed, Folder(dir)), dir}
			for range 12 {
				l.step()
			}
		})
	}
}
