package cs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"pstorage/internal/diskprobe"
	"pstorage/meta/metapb"
)

// startMonitored starts a server on a real disk in virtual time. The channel receives its reports.
func startMonitored(t *testing.T) (*node, <-chan *metapb.DiskFault) {
	t.Helper()
	n := &node{mds: newFakeMDS(t), dir: t.TempDir()}
	faults := make(chan *metapb.DiskFault, 1000)
	n.mds.starting = func(in *metapb.StartingRequest) { faults <- in.DiskFault }
	_, err := Create(t.Context(), CreateOptions{Dir: n.dir, Host: "h1", Meta: fakeRegistry{cluster: "pcs1", id: 1025}})
	if err != nil {
		t.Fatal(err)
	}
	if n.Server, err = Start(t.Context(), Config{Dir: n.dir, Listener: bufconn.Listen(1), Meta: n.mds.client, Tune: noReserve}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n, faults
}

// staysDetached checks that the attachment ends and that no other follows.
func (f *fakeStream) staysDetached() {
	f.t.Helper()
	select {
	case <-f.mds.streams:
		f.t.Fatal("the server attached with a faulty disk")
	case <-time.After(20 * time.Second):
	}
	if f.st.Context().Err() == nil {
		f.t.Fatal("the server is still attached")
	}
}

func TestAnIdleServerDetachesWhileItsDiskIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, faults := startMonitored(t)
		f := n.attached()
		dir := filepath.Join(n.dir, storeName)
		if err := os.Rename(dir, dir+".aside"); err != nil {
			t.Fatal(err)
		}
		f.staysDetached()
		if fault := <-faults; fault.Hangs || !strings.Contains(fault.Reason, dir) {
			t.Errorf("reported %v, want a failure of %s", fault, dir)
		}
		if err := os.Rename(dir+".aside", dir); err != nil {
			t.Fatal(err)
		}
		n.attached().must(prepareCommand(testChunk, 1, false, 1))
	})
}

func TestAServerDetachesWhileItsDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, faults := startMonitored(t)
		f := n.attached()
		n.onDiskFault(diskprobe.ErrHangs)
		f.staysDetached()
		if fault := <-faults; !fault.Hangs {
			t.Errorf("reported %v, want a hang", fault)
		}
		n.onDiskFault(nil)
		n.attached().must(prepareCommand(testChunk, 1, false, 1))
	})
}
