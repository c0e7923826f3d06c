//go:build e2e

package e2e

import (
	"bytes"
	"strings"
	"testing"

	initiator "pstorage/itest/harness/iscsi"
)

func TestOneLUNIsMaskedAndRolledBackWhileItsTargetRuns(t *testing.T) {
	t.Parallel()
	c, here, address := openTarget(t)
	login := func(o initiator.Options) *initiator.Session {
		o.Target = iqnMoved
		s, err := initiator.Login(newContext(t), address, o)
		must(t, err)
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	lacks := func(s *initiator.Session) {
		t.Helper()
		if _, err := s.DoWhenReady(9, initiator.Read16(0, 1), nil, 512); err == nil || !strings.Contains(err.Error(), " 25 00") {
			t.Fatalf("%v, want LOGICAL UNIT NOT SUPPORTED", err)
		}
		must(t, writes(s))
	}
	here.must("lun-add", "-t", "moved", "-l", "1", "-s", "1M")
	here.must("group-create", "-g", "esx", "-i", tenantHost(1))
	here.must("group-create", "-g", "backup", "-i", tenantHost(2), "-u", "host")
	here.must("lun-add", "-t", "moved", "-l", "9", "-s", "1M", "--group", "esx")
	here.must("lun-set", "-t", "moved", "-l", "9", "--group", "esx", "--group", "backup:ro")
	writer, reader := login(initiator.Options{Initiator: tenantHost(1)}), login(initiator.Options{Initiator: tenantHost(2), User: "host", Secret: hostSecret})
	do := func(cdb, out []byte) []byte {
		t.Helper()
		in, err := writer.DoWhenReady(9, cdb, out, 512-len(out))
		must(t, err)
		return in
	}
	do(initiator.Write16(0, 1), tenantData(1))
	protected(t, reader, 9)
	lacks(login(initiator.Options{Initiator: tenantHost(2), ISID: 9}))
	refusedBy(t, c, "in use", "iscsi", "group-delete", "-g", "backup")
	here.must("group-set", "-g", "backup", "--remove-initiator", tenantHost(2))
	lacks(reader)

	identification := []byte{0x12, 1, 0x83, 0, 24, 0}
	wwid := do(identification, nil)[8:]
	const snapshot = "a1f54314-bc06-40c6-a587-965feb9d85bb"
	here.must("snapshot-create", "-t", "moved", "-l", "9", "-u", snapshot)
	do(initiator.Write16(0, 1), tenantData(2))
	refusedBy(t, c, "--offline", "iscsi", "snapshot-rollback", "-u", snapshot, "--yes")
	here.must("lun-set", "-t", "moved", "-l", "9", "--offline")
	here.must("snapshot-rollback", "-u", snapshot, "--yes")
	if a := here.run("", "lun-set", "-t", "moved", "-l", "9", "--online"); a.code != 0 || !strings.Contains(a.err, tenantHost(1)) {
		t.Errorf("no warning about the blocked initiator: %+v", a)
	}
	lacks(writer)
	here.until("lun-unblock", "sessions", "-t", "moved", "--json")
	here.must("lun-unblock", "-t", "moved", "-l", "9", "-i", tenantHost(1))
	lacks(writer) // until it rescans
	do([]byte{0x12, 0, 0, 0, 96, 0}, nil)
	if got := do(initiator.Read16(0, 1), nil); !bytes.Equal(got, tenantData(1)) {
		t.Errorf("after the rollback, the LUN has % x", got[:2])
	}
	if got := do(identification, nil)[8:]; !bytes.Equal(got, wwid) || got[0]>>4 != 6 {
		t.Errorf("the WWID was %x, and is %x", wwid, got)
	}
}
