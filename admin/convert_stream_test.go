package admin_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/image"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

var sampleDisk = diskOf(6<<20, randomChange(512, 200<<10), randomChange(6<<20-5000, 5000))

func convertPipe(t *testing.T, c *admin.Client, name string, data []byte, o admin.ConvertOptions) error {
	o.Stdin, o.Attributes = bytes.NewReader(data), smallVolume.Attributes
	return c.Convert(t.Context(), "-", "volume:"+name, o)
}

func wantNoVolume(t *testing.T, c *admin.Client, name string) {
	t.Helper()
	if _, err := c.Volume(t.Context(), name); admin.CodeOf(err) != admin.NotFound {
		t.Fatalf("%s was left behind (%v)", name, err)
	}
}

// withImageTools returns a directory with sampleDisk as "disk", after running a script in it.
func withImageTools(t *testing.T, script string) (dir string) {
	effort.Slow(t)
	if _, err := exec.LookPath(image.Tool); err != nil {
		t.Skip("no " + image.Tool + " here")
	}
	dir = t.TempDir()
	check(os.WriteFile(filepath.Join(dir, "disk"), sampleDisk, 0o600))
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

func TestARawPipeMustHaveItsStatedLength(t *testing.T) {
	_, c := withVolume(t, 1)
	size := int64(len(sampleDisk))
	gpt, vhd := bytes.Clone(sampleDisk), bytes.Clone(sampleDisk)
	copy(gpt[512:], "EFI PART")
	binary.LittleEndian.PutUint64(gpt[512+32:], uint64(size/512-1))
	copy(vhd[size-512:], "conectix")
	for _, bad := range []struct {
		data []byte
		size int64
		code admin.Code
		text string
	}{
		{sampleDisk, 0, admin.Invalid, "specify the exact length"},
		{sampleDisk[:size-1], size, admin.Damaged, "after 6291455 bytes of the 6291456 bytes that --size states"},
		{sampleDisk[:4<<20], size, admin.Damaged, "interrupted"},
		{sampleDisk[:100], size, admin.Damaged, "interrupted"},
		{sampleDisk, size - 1, admin.Invalid, "exceeds"},
		{sampleDisk, 4 << 20, admin.Invalid, "exceeds"},
		{sampleDisk, 512, admin.Invalid, "exceeds"},
		{gpt[:5<<20], 0, admin.Damaged, "its partition table states"},
		{vhd, size, admin.Invalid, "use --format vhd"},
		{rbdDiff("", "one", size), 0, admin.Invalid, "apply it with pstorage import"},
		{[]byte("\x1f\x8b\x08..."), 6, admin.Invalid, "gzip"},
	} {
		wantError(t, convertPipe(t, c, "web", bad.data, admin.ConvertOptions{Size: bad.size}), bad.code, bad.text)
		wantNoVolume(t, c, "web")
	}
	check(convertPipe(t, c, "gpt", gpt, admin.ConvertOptions{}))
	wantContents(t, c, "gpt", gpt)
	check(convertPipe(t, c, "odd", sampleDisk[:size-3], admin.ConvertOptions{Size: size - 3}))
	wantContents(t, c, "odd", append(sampleDisk[:size-3:size-3], 0, 0, 0))
}

func TestAStalledPipeDoesNotDelayCancellation(t *testing.T) {
	_, c := withVolume(t, 1)
	r, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		_, _ = w.Write(sampleDisk) // it returns once the volume is being written
	}()
	if err := c.Convert(ctx, "-", "volume:web", admin.ConvertOptions{Stdin: r, Size: 1 << 30, Attributes: smallVolume.Attributes}); err == nil {
		t.Error("the conversion succeeded")
	}
	wantNoVolume(t, c, "web")
}

func TestImagesFromAPipeAreCompleteAndSelfContained(t *testing.T) {
	dir := withImageTools(t, `
		qemu-img convert -O qcow2 disk qcow2
		qemu-img convert -O vmdk -o subformat=streamOptimized disk vmdk
		qemu-img convert -O vpc -o force_size=on disk vhd
		qemu-img convert -O vhdx -o block_size=1M disk vhdx
		qemu-img create -q -f qcow2 -F raw -b "$PWD/disk" backed.qcow2
		qemu-img create -q -f qcow2 -o data_file="$PWD/data" external.qcow2 1M
		qemu-img create -q -f vmdk -F vmdk -b "$PWD/vmdk" delta.vmdk
		qemu-img create -q -f vmdk -o subformat=monolithicFlat "$PWD/descriptor.vmdk" 1M`)
	_, c := withVolume(t, 1)
	for _, format := range []string{"qcow2", "vmdk", "vhd", "vhdx"} {
		data, o := ok(os.ReadFile(filepath.Join(dir, format))), admin.ConvertOptions{Format: format}
		wantError(t, convertPipe(t, c, format, data, admin.ConvertOptions{}), admin.Invalid, "use --format "+format)
		wantError(t, convertPipe(t, c, format, data[:len(data)*2/3], o), admin.Damaged, "truncated")
		wantNoVolume(t, c, format)
		check(convertPipe(t, c, format, data, o))
		wantContents(t, c, format, sampleDisk)
	}
	for _, file := range []string{"backed.qcow2", "external.qcow2", "delta.vmdk", "descriptor.vmdk"} {
		err := convertPipe(t, c, "web", ok(os.ReadFile(filepath.Join(dir, file))), admin.ConvertOptions{Format: filepath.Ext(file)[1:]})
		wantError(t, err, admin.Failed, "refers to other files")
	}
}

const ovfOfThreeDisks = `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1">
<References><File ovf:id="a" ovf:href="my%20a.vmdk"/><File ovf:id="b" ovf:href="b.vmdk.gz" ovf:compression="gzip" ovf:chunkSize="99999"/></References>
<DiskSection><Disk ovf:diskId="1" ovf:fileRef="a" ovf:capacity="6291456"/><Disk ovf:diskId="2" ovf:fileRef="b"/>
<Disk ovf:diskId="3" ovf:capacity="2" ovf:capacityAllocationUnits="byte * 2^20"/></DiskSection></Envelope>`

func TestAnOVAFileYieldsAllOfItsDisksOrNone(t *testing.T) {
	dir := withImageTools(t, `echo '`+ovfOfThreeDisks+`' >vm.ovf
		qemu-img convert -O vmdk -o subformat=streamOptimized disk 'my a.vmdk'
		gzip <'my a.vmdk' | split -d -a 9 -b 99999 - b.vmdk.gz.
		sha256sum --tag vm.ovf *.vmdk* >vm.mf
		tar -cf vm.ova vm.ovf *.vmdk* vm.mf`)
	cluster, c := withVolume(t, 1)
	data, o := ok(os.ReadFile(filepath.Join(dir, "vm.ova"))), admin.ConvertOptions{Format: "ova"}
	corrupt := bytes.Clone(data)
	corrupt[len(data)*3/4]++
	wantError(t, convertPipe(t, c, "web", corrupt, o), admin.Damaged, "does not match the manifest")
	wantError(t, convertPipe(t, c, "web", data[:len(data)*3/4], o), admin.Damaged, "truncated")
	ok(c.CreateVolume(t.Context(), "web-disk3", smallVolume))
	wantError(t, convertPipe(t, c, "web", data, o), admin.Exists, "web-disk3")
	wantNoVolume(t, c, "web-disk1")
	wantNoVolume(t, c, "web-disk2")

	check(c.Convert(t.Context(), filepath.Join(dir, "vm.ova"), "volume:vm", admin.ConvertOptions{Attributes: smallVolume.Attributes}))
	for i, want := range [][]byte{sampleDisk, sampleDisk, diskOf(2 << 20)} {
		wantContents(t, c, fmt.Sprint("vm-disk", i+1), want)
	}
	if said := strings.Join(cluster.Notices(), "\n"); strings.Contains(said, "no checksum") || !strings.Contains(said, "created vm-disk3 (2MiB)") {
		t.Error(said)
	}

	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer server.Close()
	o = admin.ConvertOptions{Attributes: smallVolume.Attributes, Disk: 2}
	check(c.Convert(t.Context(), server.URL+"/vm.ova?signature=1", "volume:second", o))
	wantContents(t, c, "second", sampleDisk)
	o.Disk = 4
	wantError(t, c.Convert(t.Context(), server.URL+"/vm.ova", "volume:fourth", o), admin.Invalid, "has no disk 4")
}

// qemu-nbd serves one client by default, and reports the holes, so that a terabyte takes no time.
func TestASparseNBDExportIsReadOverOneConnection(t *testing.T) {
	dir := withImageTools(t, `qemu-img convert -O qcow2 disk qcow2; qemu-img resize -q qcow2 1T
		qemu-io -c 'write -q -P 7 1023G 4k' qcow2
		timeout 60 qemu-nbd --fork --pid-file pid -r -x web -k "$PWD/s" qcow2 >/dev/null 2>&1`)
	_, c := withVolume(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	o := admin.ConvertOptions{Attributes: map[string]string{"replicas": "1"}}
	check(c.Convert(ctx, "nbd+unix:///web?socket="+dir+"/s", "volume:web", o))
	v, client := openVolume(t, c, "web")
	head, far := blocktest.Read(0, int64(len(sampleDisk))), blocktest.Read(1023<<30, 4096)
	if blocktest.Must(t, v, head, far); !bytes.Equal(head.Data, sampleDisk) || bytes.Count(far.Data, []byte{7}) != 4096 || v.Size() != 1<<40 {
		t.Error("the volume differs")
	}
	check(client.Close())
}
