// Package atadisk makes up ATA disks for the real smartctl. That can read a disk's answers from its
// standard input, in the form in which it writes them for debugging.
package atadisk

import (
	"encoding/binary"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/internal/smallfile"
)

// What all these disks have in common.
const (
	Model   = "Test Disk 4000"
	Serial  = "TD0001"
	Celsius = 34
)

// Disk is the health of a disk. The zero value is a sound one.
type Disk struct {
	Reallocated, Events, Pending, Uncorrectable uint16 // the attributes 5, 196, 197 and 198
	Failing                                     bool   // it says so itself
}

// Program takes the place of smartctl. It has the real one describe a Disk, whichever device it is
// asked about.
type Program struct {
	Path string
	t    testing.TB
}

// New returns a Program with a sound disk. It skips the test if smartctl is not installed.
func New(t testing.TB) *Program {
	t.Helper()
	smartctl, err := exec.LookPath("smartctl")
	if err != nil {
		if smartctl, err = exec.LookPath("/usr/sbin/smartctl"); err != nil {
			t.Skip("smartctl is not installed")
		}
	}
	p := &Program{filepath.Join(t.TempDir(), "smartctl"), t}
	// Answers have to come in the order of the commands, so the options are fixed.
	p.write(p.Path, "#!/bin/sh\nexec "+smartctl+" --json --info --health --attributes - <\"$0.answers\"\n")
	p.Answer(Disk{})
	return p
}

// Answer sets the disk that is described from now on.
func (p *Program) Answer(d Disk) {
	values, thresholds := d.attributes()
	status := 0
	if d.Failing {
		status = 1
	}
	p.write(p.Path+".answers", answer("IDENTIFY DEVICE", 0, identity())+answer("SMART READ ATTRIBUTE VALUES", 0, values)+
		answer("SMART READ ATTRIBUTE THRESHOLDS", 0, thresholds)+answer("SMART STATUS CHECK", status, nil))
}

func (p *Program) write(path, text string) {
	if err := smallfile.Replace(path, []byte(text), 0o700); err != nil {
		p.t.Fatal(err)
	}
}

const sectorSize = 512

// answer returns the lines for one command.
func answer(command string, result int, data []byte) string {
	var out strings.Builder
	fmt.Fprintf(&out, "\nREPORT-IOCTL: Device=/dev/sda Command=%s\nREPORT-IOCTL: Device=/dev/sda Command=%[1]s returned %d\n", command, result)
	if data == nil {
		return out.String()
	}
	for _, b := range data[:sectorSize-1] {
		data[sectorSize-1] -= b // the sum of all bytes is 0
	}
	fmt.Fprintf(&out, "\n===== [%s] DATA START (BASE-16) =====\n", command)
	for at := 0; at < sectorSize; at += 16 {
		fmt.Fprintf(&out, "%03d-%03d: % x\n", at, at+15, data[at:at+16])
	}
	fmt.Fprintf(&out, "===== [%s] DATA END (512 Bytes) =====\n", command)
	return out.String()
}

// identity returns the answer to IDENTIFY DEVICE, which consists of 16-bit words.
func identity() []byte {
	data := make([]byte, sectorSize)
	text := func(word, length int, s string) {
		for i, b := range fmt.Appendf(nil, "%-*s", length, s) {
			data[2*word+i^1] = b
		}
	}
	text(10, 20, Serial)
	text(23, 8, "1.0")
	text(27, 40, Model)
	// It has LBA, 2^27 sectors and ATA-8; S.M.A.R.T. is supported and enabled; there is a checksum.
	for word, value := range map[int]uint16{49: 0x0200, 61: 0x0800, 80: 0x0100, 82: 1, 83: 0x4000, 85: 1, 87: 0x4000, 255: 0xa5} {
		binary.LittleEndian.PutUint16(data[2*word:], value)
	}
	return data
}

// attributes returns the sectors with the values and their thresholds: 12 bytes for each.
func (d Disk) attributes() (values, thresholds []byte) {
	const prefailure, threshold = 1, 10
	values, thresholds = make([]byte, sectorSize), make([]byte, sectorSize)
	for i, a := range [][2]uint16{{5, d.Reallocated}, {194, Celsius}, {196, d.Events}, {197, d.Pending}, {198, d.Uncorrectable}} {
		value, at := byte(100), 2+12*i
		if d.Failing && i == 0 {
			value = threshold - 1
		}
		copy(values[at:], []byte{byte(a[0]), prefailure, 0, value, value, byte(a[1]), byte(a[1] >> 8)})
		copy(thresholds[at:], []byte{byte(a[0]), threshold})
	}
	return values, thresholds
}
