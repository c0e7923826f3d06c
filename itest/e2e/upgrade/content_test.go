//go:build e2e

package upgrade

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"testing"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	dbSize  = 16 * mib
	webSize = 8 * mib
	lunSize = 64 * mib
	// dbKept is how much of db is verified. Writes beyond it are in flight when the cluster is
	// killed.
	dbKept = 12 * mib

	initiator       = "iqn.2014-04.com.example:host"
	otherInitiator  = "iqn.2014-04.com.example:other"
	target          = "iqn.2014-04.com.pstorage:t1"
	portal          = "127.76.65.31:3260"
	initiatorSecret = "secret-of-host"
	targetSecret    = "secret-of-target"
	reservationKey  = 0xabc
	exportFile      = "db-monday.export"
)

// image is the expected contents of a volume or a snapshot.
type image []byte

func (i image) sum() string {
	sum := sha256.Sum256(i)
	return hex.EncodeToString(sum[:])
}

// volume writes the same data to a volume, over NBD, and to its image.
type volume struct {
	t      *testing.T
	client *nbd.Client
	image  image
}

// open connects to a volume with these contents.
func (h *host) open(name string, now image) *volume {
	h.t.Helper()
	client, err := nbd.Connect(h.nbd(name))
	if err != nil {
		h.t.Fatalf("%s: %v", name, err)
	}
	return &volume{h.t, client, now}
}

// write fills a range with blocks that contain their offset and the number of the write.
func (v *volume) write(offset, length int64, number uint64) {
	v.t.Helper()
	data := v.image[offset : offset+length]
	for at := int64(0); at < length; at += 8 {
		binary.LittleEndian.PutUint64(data[at:], number<<32|uint64(offset+at)/(4*kib))
	}
	if err := v.client.Write(data, offset); err != nil {
		v.t.Fatal(err)
	}
}

// zero discards a range or zeroes it.
func (v *volume) zero(command uint16, offset, length int64) {
	v.t.Helper()
	clear(v.image[offset : offset+length])
	if err := v.client.Do(&nbd.Op{Command: command, Offset: offset, Length: uint32(length)}); err != nil {
		v.t.Fatal(err)
	}
}

// close flushes, disconnects, and returns the volume's contents.
func (v *volume) close() image {
	v.t.Helper()
	if err := v.client.Flush(); err != nil {
		v.t.Fatal(err)
	}
	_ = v.client.Close() // the server may have closed it first
	return v.image
}

// verify reads a volume, a snapshot or an NBD export, and compares its checksum with the expected
// one.
func (h *host) verify(name string, size int64, want string) {
	h.t.Helper()
	client, err := nbd.Connect(h.nbd(name))
	if err != nil {
		h.t.Errorf("%s: %v", name, err)
		return
	}
	defer func() { _ = client.Close() }()
	got := make(image, size)
	for at := int64(0); at < size; at += mib {
		if err := client.Read(got[at:min(at+mib, size)], at); err != nil {
			h.t.Errorf("%s at %d: %v", name, at, err)
			return
		}
	}
	if got.sum() != want {
		h.t.Errorf("%s does not hold what it held", name)
	}
}

// login logs in the initiator with the target's account.
func (h *host) login(name string) *iscsi.Session {
	h.t.Helper()
	var s *iscsi.Session
	eventually.Succeeds(h.t, time.Minute, func() (err error) {
		s, err = iscsi.Login(eventually.Context(h.t), portal, iscsi.Options{Initiator: name, Target: target, User: "host", Secret: initiatorSecret,
			TargetUser: "us", TargetPass: targetSecret})
		return err
	})
	h.t.Cleanup(func() { _ = s.Close() })
	return s
}

// lunBlock is the contents of the LUN's block 9.
var lunBlock = bytes.Repeat([]byte{0x5a}, 512)
