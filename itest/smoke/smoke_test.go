// Package smoke writes and verifies a volume on the real binary. Its NBD and iSCSI clients are
// written in Go, so it needs neither root nor other programs.
package smoke

import (
	"bytes"
	"cmp"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
)

const (
	volumeSize  = 3 << 20
	requestSize = 48 << 10 // some requests span two chunks
	sectors     = requestSize / block.SectorSize
	lun         = 1
)

var binary string

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&binary, m.Run)) }

func TestNBDAndISCSIShareDataThatSurvivesACrash(t *testing.T) {
	ctx := eventually.Context(t)
	up, err := cluster.StartUp(ctx, binary, filepath.Join(t.TempDir(), "data"), "--volume", "v=3M", "--chunk-size", "1M")
	must(t, err)
	t.Cleanup(func() {
		if up.Process != nil {
			up.Kill()
		}
		if log, err := os.ReadFile(up.Log()); err == nil && t.Failed() {
			t.Logf("%s", log)
		}
	})
	zeros, first, second := make([]byte, volumeSize), blocktest.Bytes(1, volumeSize), blocktest.Bytes(2, volumeSize)
	replaceOverNBD(t, up, zeros, first)
	replaceOverISCSI(t, up, first, second)
	// If the binary is for another processor, each reads what the other has written.
	for _, up.Binary = range []string{cmp.Or(os.Getenv("PSTORAGE_TEST_NATIVE_PROGRAM"), binary), binary} {
		up.Kill()
		must(t, up.Again(ctx))
		replaceOverNBD(t, up, second, first)
		first, second = second, first
	}
	_, err = up.Stop()
	must(t, err)
}

// replaceOverNBD checks that the volume holds old, and overwrites it with next.
func replaceOverNBD(t *testing.T, up *cluster.Up, old, next []byte) {
	t.Helper()
	client, err := nbd.Connect(up.NBD("v"))
	must(t, err)
	defer client.Close()
	got := make([]byte, requestSize)
	for offset := int64(0); offset < volumeSize; offset += requestSize {
		must(t, client.Read(got, offset))
		if !bytes.Equal(got, old[offset:][:requestSize]) {
			t.Fatalf("NBD read wrong data at offset %d", offset)
		}
		must(t, client.Write(next[offset:][:requestSize], offset))
	}
	must(t, client.Flush())
}

// replaceOverISCSI is like replaceOverNBD, but does not flush.
func replaceOverISCSI(t *testing.T, up *cluster.Up, old, next []byte) {
	t.Helper()
	address, err := url.Parse(up.ISCSI("v"))
	must(t, err)
	target, _, _ := strings.Cut(strings.TrimPrefix(address.Path, "/"), "/")
	session, err := iscsi.Login(t.Context(), address.Host, iscsi.Options{Initiator: "iqn.2014-04.com.example:smoke", Target: target})
	must(t, err)
	defer session.Close()
	for offset := uint64(0); offset < volumeSize; offset += requestSize {
		got, err := session.DoWhenReady(lun, iscsi.Read16(offset/block.SectorSize, sectors), nil, requestSize)
		must(t, err)
		if !bytes.Equal(got, old[offset:][:requestSize]) {
			t.Fatalf("iSCSI read wrong data at offset %d", offset)
		}
		_, err = session.Do(lun, iscsi.Write16(offset/block.SectorSize, sectors), next[offset:][:requestSize], 0)
		must(t, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
