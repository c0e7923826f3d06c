package setup_test

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/itest/harness/effort"
)

func TestAReplacementGetsItsOwnJournalOnTheSameSSD(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a := newMachine(t, "a")
	path := func(name string) string { return filepath.Join(a.root, name) }
	a.must("init", "pcs1", "--disk", a.disk)
	a.refuses("is not a directory", "disk", "add", path("old"), "--journal", path("ssd"), "--journal-size", "40")
	a.put("ssd/other", "")
	a.refuses("specify both", "disk", "add", path("old"), "--journal", path("ssd"))
	a.must("disk", "add", path("old"), "--journal", path("ssd"), "--journal-size", "40")
	a.must("join", "--disk", path("old"))
	a.awaitOutput("--journal-size 40", "disk", "replace", "1026", path("new"), "--dry-run")

	// Without systemd, the command waits for the administrator to start the new server.
	done := make(chan string)
	go func() {
		out, _ := a.run("disk", "replace", "1026", path("new"), "--journal", path("ssd"), "--journal-size", "48", "-y")
		done <- out
	}()
	a.awaitOutput(path("new"), "list-services")
	a.must("join", "--disk", path("new"))
	contains(t, <-done, "chunk server 1027 is in")
	if journals, _ := filepath.Glob(path("ssd/*/*")); len(journals) != 1 {
		t.Errorf("the SSD has the journals %q", journals)
	}
	a.awaitOutput("--journal-size 48", "disk", "replace", "1027", path("third"), "--dry-run")
}

// Chunk server IDs start again in a cluster that is created under the name of an earlier one.
func TestADiskOfAnEarlierClusterIsNotTakenForAPresentOne(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a, earlier := newMachine(t, "a"), newMachine(t, "earlier")
	a.must("init", "pcs1", "--disk", a.disk)
	earlier.must("init", "pcs1", "--disk", earlier.disk)
	earlier.powerOff()
	const services = "etc/pstorage/clusters/pcs1/services.list"
	listed, err := os.ReadFile(filepath.Join(a.root, services))
	if err != nil {
		t.Fatal(err)
	}
	a.put(services, "cs 1025 "+earlier.disk+"\n"+string(listed))
	contains(t, a.must("disk", "remove", "1025", "--dry-run"), "stop chunk server 1025")
	a.refuses("is the directory of the old chunk server", "disk", "replace", "1025", a.disk)
	a.put(services, "cs 1025 "+earlier.disk+"\n")
	a.refuses("is not on this host", "disk", "replace", "1025", a.disk+"2")
}

func TestAClusterThatRequiresEncryptionRefusesAPlainMetadataServer(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a := newMachine(t, "a")
	a.must("init", "pcs1", "--disk", a.disk)
	a.must("set-config", "encryption.required=1")
	a.refuses("requires encryption", "make-mds", "-a", a.address+":2610", "-r", filepath.Join(a.root, "second"))
	a.put("etc/pstorage/encrypted.list", a.root)
	a.must("make-mds", "-a", a.address+":2610", "-r", filepath.Join(a.root, "second"), "--standby")
}
