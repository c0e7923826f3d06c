//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	initiator "pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
)

// fullCluster starts a cluster on small disks, with the volumes v and filler.
func fullCluster(t *testing.T, targets ...string) *cluster.Cluster {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("mounting small disks needs root")
	}
	c := newCluster(t, cluster.Options{CSDirs: smallDisks(t, 3, 160), Targets: targets})
	command(t, c, "create", "v", "-s", "1G", "--chunk-size", "1M")
	command(t, c, "create", "filler", "-s", "1G", "--chunk-size", "1M")
	return c
}

// fillUp writes until the cluster has no space left.
func fillUp(t *testing.T, client *nbd.Client) {
	t.Helper()
	data := bytes.Repeat([]byte{9}, mib)
	for at := int64(0); at < 1<<30; at += mib {
		if err := client.Write(data, at); err != nil {
			if !isNoSpace(err) {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("the cluster never was full")
}

// sense returns a command's result: sense key, additional code and qualifier; 0: success.
func sense(t *testing.T, s *initiator.Session, cdb, out []byte) int {
	t.Helper()
	tag, err := s.Command(1, cdb, out, 0)
	must(t, err)
	for {
		p, err := s.Receive()
		must(t, err)
		switch {
		case p.Tag() != tag || p.Opcode() != 0x21:
		case len(p.Data) > 15:
			return int(p.Data[4]&15)<<16 | int(p.Data[14])<<8 | int(p.Data[15])
		default:
			return int(p.Status())
		}
	}
}

const (
	thresholdReached = 0x063807 // UNIT ATTENTION, THIN PROVISIONING SOFT THRESHOLD REACHED
	writeProtected   = 0x072707 // DATA PROTECT, SPACE ALLOCATION FAILED WRITE PROTECT
)

func TestInitiatorsAreToldThatTheClusterFillsUp(t *testing.T) {
	t.Parallel()
	c := fullCluster(t, "--fail-on-nospace")
	s, err := initiator.Login(newContext(t), strings.SplitN(strings.TrimPrefix(c.ISCSI("v"), "iscsi://"), "/", 2)[0],
		initiator.Options{Initiator: "iqn.2026-01.org.test:host", Target: "iqn.2014-04.com.pstorage:v"})
	must(t, err)
	defer s.Close()
	data := bytes.Repeat([]byte{1}, 4096)
	_, err = s.DoWhenReady(1, initiator.Write16(0, 8), data, 0)
	must(t, err)
	ready := make([]byte, 6)
	if got := sense(t, s, ready, nil); got != 0 {
		t.Fatalf("with room: %06x", got)
	}
	filler := connect(t, c.NBD("filler"))
	fillUp(t, filler)
	eventually.Succeeds(t, time.Minute, func() error {
		got := sense(t, s, ready, nil)
		if got != 0 && got != thresholdReached {
			t.Fatalf("the threshold is not told, but %06x", got)
		}
		if got == 0 {
			return errors.New("the threshold is not told")
		}
		return nil
	})
	if got := sense(t, s, initiator.Write16(1<<18, 8), data); got != writeProtected {
		t.Errorf("a write that finds no room: %06x", got)
	}
	if got := sense(t, s, initiator.Write16(0, 8), data); got != 0 {
		t.Errorf("a write to a block that has its space: %06x", got)
	}
	_ = filler.Close()
	removeWhenUnused(t, c, "filler")
	eventually.Succeeds(t, time.Minute, func() error {
		if got := sense(t, s, initiator.Write16(1<<18, 8), data); got != 0 {
			return fmt.Errorf("after a volume was removed there is no room: %06x", got)
		}
		return nil
	})
	if log, err := os.ReadFile(c.MDS[0].Log()); err != nil || !strings.Contains(string(log), "event=room-scarce") {
		t.Errorf("the metadata server has not logged it: %v", err)
	}
}

// leaveReserve fills the disks of the chunk servers' folders from outside, except for the space
// that the servers reserve. It returns a function that frees the disks again.
func leaveReserve(t *testing.T, c *cluster.Cluster) (free func()) {
	t.Helper()
	var ballast []string
	for i := range c.CS {
		disk := filepath.Dir(c.CSDir(i))
		var st syscall.Statfs_t
		must(t, syscall.Statfs(disk, &st))
		ballast = append(ballast, filepath.Join(disk, "ballast"))
		must(t, os.WriteFile(ballast[i], make([]byte, int64(st.Bavail)*st.Bsize-4*mib), 0o600))
	}
	return func() {
		for _, name := range ballast {
			must(t, os.Remove(name))
		}
	}
}

func TestWritesGoOnWhenThereIsRoomAgain(t *testing.T) {
	t.Parallel()
	c := fullCluster(t, "--fail-on-nospace=5m")
	client := connect(t, c.NBD("v"))
	defer client.Close()
	must(t, client.Write(bytes.Repeat([]byte{1}, mib), 0))
	free := leaveReserve(t, c)
	eventually.State(t, c, time.Minute, "no room", func(s views.Status) bool { return s.Space.Free == 0 })
	data := bytes.Repeat([]byte{2}, 4*mib)
	written := make(chan error, len(data)/mib)
	for at := 0; at < len(data); at += mib {
		op := &nbd.Op{Command: nbd.CmdWrite, Offset: int64(mib + at), Length: mib, Data: data[at:][:mib]}
		client.Submit(op, func(op *nbd.Op) { written <- op.Err })
	}
	eventually.State(t, c, time.Minute, "writes that wait", func(s views.Status) bool { return s.Waiting.Requests == 4 && s.Waiting.Volumes == 1 })
	back := make([]byte, mib)
	must(t, client.Read(back, 0))
	command(t, c, "snapshot", "create", "v", "--name", "s") // a full cluster still takes snapshots
	free()
	for range cap(written) {
		must(t, <-written)
	}
	for at := 0; at < len(data); at += mib {
		if must(t, client.Read(back, int64(mib+at))); !bytes.Equal(back, data[at:][:mib]) {
			t.Fatalf("what was written when there was room again is not there at %d", mib+at)
		}
	}
}
