package disks

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
)

func TestALockedDiskIsNamedWhileItsHostReportsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		report := func(reason string) error {
			locked := &metapb.UnmountedDisk{Mount: "/pstorage/d1", Reason: reason, Uses: []*metapb.DiskUse{use("chunks", 1025)}}
			return r.Report(&metapb.ReportDisksRequest{Host: "a", Daemon: "unlock", Unmounted: []*metapb.UnmountedDisk{locked}})
		}
		if err := report(strings.Repeat("x", maxDiskBytes)); !errors.Is(err, ErrLimit) {
			t.Errorf("a long reason: %v", err)
		}
		if err := report("/dev/sdb is\nlocked"); err != nil {
			t.Fatal(err)
		}
		got := r.unmounted()
		if len(got) != 1 || got[0].Object != "a:/pstorage/d1" || got[0].What != "cannot be mounted: /dev/sdb is locked (chunk server 1025)" {
			t.Errorf("%+v", got)
		}
		if time.Sleep(silentAfter + time.Second); len(r.unmounted()) > 0 {
			t.Errorf("after the last report: %+v", r.unmounted())
		}
	})
}
