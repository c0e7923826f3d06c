package status

import (
	"strings"
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

func TestAFaultNamesTheDeviceThatHasIt(t *testing.T) {
	both := map[string]string{"chunks": "sdb", "journal": "nvme0n1"}
	for _, c := range []struct {
		disks        map[string]string
		fault        *metapb.DiskFault
		what, advice string
	}{
		{both, &metapb.DiskFault{Reason: "/d/cs/store: broken"}, "a failed disk, sdb: /d/cs/store: broken", "disk replace 1025"},
		{both, &metapb.DiskFault{Reason: "/d/cs/store: slow", Hangs: true}, "a hung disk, sdb: /d/cs/store: slow", "resumes by itself"},
		{both, &metapb.DiskFault{Reason: "/ssd/j: broken"}, "a failed journal disk, nvme0n1: /ssd/j: broken", "configure-cs -r /d/cs -d"},
		{both, &metapb.DiskFault{Reason: "the database is broken"}, "a failed disk, sdb: the database is broken", "disk replace 1025"},
		{nil, &metapb.DiskFault{Reason: "/d/cs/store: broken"}, "a failed disk: /d/cs/store: broken", "disk replace 1025"},
	} {
		var got health.Condition
		k := Checks{Disk: func(_ uint32, use string) string { return c.disks[use] }}
		k.describeFault(&got, &fsmpb.Server{Id: 1025, Generation: &fsmpb.Generation{Folder: "/d/cs"}}, c.fault)
		if got.What != "{has|have} "+c.what || !strings.Contains(got.Advice, c.advice) {
			t.Errorf("%v: %q, with the advice %q", c.fault, got.What, got.Advice)
		}
	}
}
