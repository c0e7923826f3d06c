//go:build e2e

package upgrade

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
)

// held is the contents of contents.json in an archive: the size and checksum of everything that can
// be read over NBD.
type held map[string]struct {
	Size int64
	Sum  string
}

func (c held) keep(name string, i image) {
	entry := c[name]
	entry.Size, entry.Sum = int64(len(i)), i.sum()
	c[name] = entry
}

// outputs lists commands whose JSON output is stored, to compare its fields with today's.
var outputs = map[string][]string{
	"ls":                {"ls", "-R"},
	"get-attr":          {"get-attr", "db"},
	"get-config":        {"get-config"},
	"quota":             {"quota", "vms"},
	"stat":              {"stat"},
	"stat-volume":       {"stat", "db"},
	"snapshot-list":     {"snapshot", "list"},
	"snapshot-info":     {"snapshot", "info", "db@monday"},
	"snapshot-usage":    {"snapshot", "usage", "db"},
	"snapshot-schedule": {"snapshot", "schedule", "db"},
	"nbd-exports":       {"nbd", "exports"},
	"iscsi-list":        {"iscsi", "list"},
	"iscsi-list-target": {"iscsi", "list", "-t", "t1"},
	"iscsi-accounts":    {"iscsi", "account-list"},
	"list-services":     {"list-services"},
	"list-services-mds": {"list-services", "-M"},
	"list-services-cs":  {"list-services", "-C"},
	"export-check":      {"export-check", exportFile},
	"version":           {"version"},
}

// outputs returns the commands whose output is stored for this kind of cluster.
func (k kind) outputs() map[string][]string {
	all := maps.Clone(outputs)
	if k.closed {
		all["list-nodes"], all["console-accounts"], all["events"] = []string{"list-nodes"}, []string{"console", "account-list"}, []string{"get-event"}
	}
	if k.ha {
		all["shaman-stat"] = []string{"shaman", "stat"}
	}
	return all
}

// makeArchive creates a cluster with a program, with one of everything in it, stops it, and packs
// it.
func makeArchive(t *testing.T, program, archive string, k kind) {
	enter(t, t.TempDir())
	writeFile(t, "etc/pstorage/host_id", hostID+"\n")
	h := start(t, program, k, false)
	contents := h.populate()
	if k.packed {
		h.makePacked(contents)
	}
	if k.closed {
		h.mount().populate()
		h.makeConsoleAccount()
	}
	if k.ha {
		h.makeResource()
	}
	for name, line := range k.outputs() {
		writeFile(t, filepath.Join("outputs", name+".json"), h.admin(append(line, "--json")...))
	}
	text, err := json.MarshalIndent(contents, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, "contents.json", string(text)+"\n")
	if k.killed {
		h.killWhileWriting()
	} else {
		h.stop()
	}
	pack(t, archive)
}

// pack archives the current directory.
func pack(t *testing.T, archive string) {
	// The holes in chunk files have a meaning, so tar must keep them. Logs, sockets and files with
	// process numbers are no data.
	tar := exec.Command("tar", "--create", "--gzip", "--sparse", "--owner=0", "--group=0",
		"--exclude=*.log", "--exclude=nbd", "--exclude=run", "--file", archive, ".")
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// populate creates one of everything that metadata servers and chunk servers store.
func (h *host) populate() held {
	contents := held{}
	keep := contents.keep
	h.admin("mkdir", "vms", "--replicas", "2")
	h.admin("quota", "vms", "1G")
	h.admin("create", "vms/web", "-s", "8M", "--chunk-size", "1M")
	h.admin("create", "db", "-s", "16M", "--chunk-size", "1M")

	web := h.open("vms/web", make(image, webSize))
	web.write(mib, 300*kib, 1)
	db := h.open("db", make(image, dbSize))
	db.write(0, 3*mib, 2)
	db.write(5*mib+512, 7*512, 3)
	h.admin("snapshot", "create", "db", "--name", "monday", "--description", `before the "change"`, "--protected")
	monday := slices.Clone(db.image)
	db.write(mib, 64*kib, 4)
	db.zero(nbd.CmdTrim, 2*mib, 256*kib)
	db.zero(nbd.CmdWriteZeroes, 5*mib, 4*kib)
	h.admin("snapshot", "create", "db", "vms/web", "--name", "tuesday")
	tuesday := slices.Clone(db.image)
	db.write(9*mib, mib+4*kib, 5)
	h.admin("snapshot", "schedule", "db", "hourly=24", "daily=7")
	keep("vms/web@tuesday", web.image)
	web.write(4*mib, 4*kib, 6)
	keep("vms/web", web.close())
	keep("db@monday", monday)
	keep("db@tuesday", tuesday)
	keep("db", db.close()[:dbKept])

	h.admin("clone", "db@monday", "test", "flat")
	test := h.open("test", slices.Clone(monday))
	test.write(512*kib, 8*kib, 7)
	keep("test", test.close())
	h.admin("flatten", "flat")
	keep("flat", monday)
	keep("switched", h.makeSwitched())

	h.admin("nbd", "export", "db@monday", "--as", "golden")
	h.admin("create", "private", "-s", "1M")
	h.admin("nbd", "export", "private", "--as", "limited", "--to", "127.0.0.0/8", "--read-only")
	keep("golden", monday)
	h.admin("export", "db@monday", "-o", exportFile)
	h.makeTarget()
	return contents
}

// makePacked creates a volume with two layers in packs, and a later write in its replicas.
func (h *host) makePacked(contents held) {
	h.admin("create", "packed", "-s", "4M", "--chunk-size", "4M")
	v := h.open("packed", make(image, 4*mib))
	v.write(0, 3*mib, 11)
	h.admin("snapshot", "create", "packed@first")
	contents.keep("packed@first", v.image)
	v.write(mib, 64*kib, 12)
	content := v.close()
	h.packVolume("packed")
	v = h.open("packed", content)
	v.write(512, 8*kib, 13)
	contents.keep("packed", v.close())
}

// packVolume enables erasure coding and compression, and waits for the leader's first pack.
func (h *host) packVolume(name string) {
	h.t.Helper()
	h.admin("set-attr", name, "encoding=2+1", "compression=zstd", "--yes")
	eventually.State(h.t, h.daemons, wholeTimeout, "the volume is packed", func(s views.Status) bool {
		return s.Packing != nil && s.Packing.Packed > 0
	})
}

// makeSwitched creates a volume that was switched back to its first snapshot and then written to.
func (h *host) makeSwitched() image {
	h.admin("create", "switched", "-s", "4M", "--chunk-size", "1M")
	v := h.open("switched", make(image, 4*mib))
	v.write(0, 16*kib, 8)
	h.admin("snapshot", "create", "switched", "--name", "first")
	first := slices.Clone(v.image)
	v.write(8*kib, 16*kib, 9)
	v.close()
	eventually.Succeeds(h.t, time.Minute, func() error {
		_, err := h.try("", "snapshot", "switch", "switched@first", "-y")
		return err
	})
	v = h.open("switched", first)
	v.write(2*mib, 4*kib, 10)
	return v.close()
}

// makeTarget creates an iSCSI target with accounts for both sides, and a LUN that one initiator has
// reserved.
func (h *host) makeTarget() {
	for user, secret := range map[string]string{"host": initiatorSecret, "us": targetSecret} {
		if _, err := h.try(secret+"\n", "iscsi", "account-create", "-u", user); err != nil {
			h.t.Fatal(err)
		}
	}
	h.admin("iscsi", "create", "-n", "t1", "-a", portal, "-u", "host", "-m", "us", "--comment", "of the release")
	h.admin("iscsi", "lun-add", "-t", "t1", "-l", "1", "-s", "64M")
	h.admin("iscsi", "start", "-t", "t1")
	s := h.login(initiator)
	if _, err := s.DoWhenReady(1, iscsi.Write16(9, 1), lunBlock, 0); err != nil {
		h.t.Fatal(err)
	}
	register, keys := iscsi.Reserve(6, 0, 0, reservationKey, true)
	reserve, key := iscsi.Reserve(1, 3, reservationKey, 0, false) // exclusive access
	for _, step := range [][2][]byte{{register, keys}, {reserve, key}} {
		if _, err := s.DoWhenReady(1, step[0], step[1], 0); err != nil {
			h.t.Fatal(err)
		}
	}
}

// killWhileWriting kills all daemons at once while db is written to, beyond the part that is
// verified.
func (h *host) killWhileWriting() {
	client, err := nbd.Connect(h.nbd("db"))
	if err != nil {
		h.t.Fatal(err)
	}
	written, data := make(chan struct{}), make([]byte, 64*kib)
	go func() {
		defer close(written)
		for number := 0; ; number++ {
			if client.Write(data, dbKept+int64(number%64)*int64(len(data))) != nil {
				return
			}
			if number == 200 {
				written <- struct{}{}
			}
		}
	}()
	<-written
	h.kill()
	<-written
}
