package disks

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
)

func TestPlainDirectoriesOfRunningDaemonsAreNamedByHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		r.receive(t, "a", "csd", disk("S1", metapb.Smart_OK, &metapb.DiskUse{Kind: "chunks", Server: 1025, Encryption: "disk-key"}))
		r.receive(t, "b", "old csd", disk("S2", metapb.Smart_OK, use("chunks", 1026)))
		onZFS := []*metapb.DiskUse{{Kind: "metadata", Server: 2, Encryption: "none"}}
		if err := r.Report(&metapb.ReportDisksRequest{Host: "b", Daemon: "mdsd", Diskless: onZFS}); err != nil {
			t.Fatal(err)
		}
		if got := r.unencrypted(); len(got) != 1 || got[0].Object != "b" || !strings.HasSuffix(got[0].What, ": chunk server 1026, metadata server 2") {
			t.Errorf("%+v", got)
		}
		if time.Sleep(silentAfter + time.Second); len(r.unencrypted()) > 0 {
			t.Errorf("daemons that have ended: %+v", r.unencrypted())
		}
	})
}
