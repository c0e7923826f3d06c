//go:build e2e

package upgrade

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
)

// Today's program opens all data of the release, however the release's daemons ended.
func TestClustersOfTheReleaseOpen(t *testing.T) {
	eachRelease(t, func(t *testing.T, r *release) {
		for _, k := range kinds[r] {
			t.Run(k.name, func(t *testing.T) {
				archive := r.testdata(k.name + ".tar.gz")
				if *remake {
					makeArchive(t, r.program(t), archive, k)
				}
				unpack(t, archive)
				h := start(t, today, k, true)
				h.verifyAll(k)
				if k.closed {
					h.verifyClosed()
				}
				if !r.hasPacks() {
					h.awaitComparison()
				}
				h.admin("scrub", "--wait")
				h.stop()
			})
		}
	})
}

// unpack extracts an archive into a new current directory.
func unpack(t *testing.T, archive string) {
	enter(t, t.TempDir())
	if out, err := exec.Command("tar", "--extract", "--file", archive).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
}

// verifyAll checks all data of the release, and goes on using them.
func (h *host) verifyAll(k kind) {
	h.t.Helper()
	text, err := os.ReadFile("contents.json")
	if err != nil {
		h.t.Fatal(err)
	}
	contents := held{}
	if err := json.Unmarshal(text, &contents); err != nil {
		h.t.Fatal(err)
	}
	for name, x := range contents {
		h.verify(name, x.Size, x.Sum)
	}
	if k.ha {
		h.awaitResource()
	} else {
		h.verifyTarget()
	}
	h.verifyOutputs(k, func() { h.verify("db", contents["db"].Size, contents["db"].Sum) })

	h.admin("import", "imported", exportFile)
	h.verify("imported", dbSize, contents["db@monday"].Sum)
	if out, err := h.try("", "snapshot", "delete", "db@monday", "-y"); err == nil {
		h.t.Errorf("a protected snapshot was deleted: %s", out)
	}
	db := h.open("db", make(image, dbSize))
	db.write(0, dbSize, 20)
	h.admin("snapshot", "create", "db", "--name", "today")
	h.admin("snapshot", "delete", "db@tuesday", "-y")
	now := db.close()
	h.verify("db@today", dbSize, now.sum())
	h.verify("db@monday", dbSize, contents["db@monday"].Sum)
	h.verify("test", dbSize, contents["test"].Sum)
}

// verifyTarget logs in with the target's accounts. The holder of the reservation reads its data,
// and another initiator is refused.
func (h *host) verifyTarget() {
	h.t.Helper()
	if got, err := h.login(initiator).DoWhenReady(1, iscsi.Read16(9, 1), nil, 512); err != nil || !bytes.Equal(got, lunBlock) {
		h.t.Errorf("the holder of the reservation: %v, the data: %v", err, bytes.Equal(got, lunBlock))
	}
	if _, err := h.login(otherInitiator).DoWhenReady(1, iscsi.Read16(9, 1), nil, 512); err == nil || !strings.Contains(err.Error(), "status 18") {
		h.t.Errorf("another initiator: %v; no reservation conflict", err)
	}
}

// verifyOutputs runs the commands whose JSON output was stored, and checks that all fields are
// there with values of the same type. Figures of I/O appear only once a client has reported some.
func (h *host) verifyOutputs(k kind, read func()) {
	h.t.Helper()
	for name, line := range k.outputs() {
		var then any
		text, err := os.ReadFile(filepath.Join("outputs", name+".json"))
		h.must(err)
		h.must(json.Unmarshal(text, &then))
		eventually.Succeeds(h.t, time.Minute, func() error {
			err := h.hasFields(then, line)
			if err != nil {
				read()
			}
			return err
		})
	}
}

// leaderCounter matches the fields that restart at zero with each leader, and are omitted then.
var leaderCounter = regexp.MustCompile(`^\.packing\.(re)?packed `)

// deviceField matches the fields that describe the block device below a server.
var deviceField = regexp.MustCompile(`\.activity\.disk\.|^\.disks\[\]`)

// isOnBlockDevice is false on tmpfs, which the tests use when the disk is low on space.
func (h *host) isOnBlockDevice() bool {
	var st unix.Stat_t
	h.must(unix.Stat(".", &st))
	return unix.Major(st.Dev) != 0
}

// hasFields returns an error that names the fields of an older output which a command lacks.
func (h *host) hasFields(then any, line []string) error {
	out, err := h.try("", append(line, "--json")...)
	if err != nil {
		return err
	}
	var now any
	if err := json.Unmarshal([]byte(out), &now); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	lost := slices.DeleteFunc(lostFields(then, now), leaderCounter.MatchString)
	if !h.isOnBlockDevice() {
		lost = slices.DeleteFunc(lost, deviceField.MatchString)
	}
	if len(lost) > 0 {
		return fmt.Errorf("pstorage %s --json: %s", strings.Join(line, " "), strings.Join(lost, "; "))
	}
	return nil
}
