package vhost

import (
	"fmt"
	"hash/crc32"
	"html"
	"io"
	"strings"

	"pstorage/target/vhost/exports"
)

// guestConfig is an export with the configuration that a guest needs for it.
type guestConfig struct {
	exports.Export
	MemoryXML string   `json:"libvirt_memory"`
	DiskXML   string   `json:"libvirt_disk"`
	QEMU      []string `json:"qemu_arguments"` // for the disk
}

const (
	memoryXML = `<memoryBacking>
  <source type='memfd'/>
  <access mode='shared'/>
</memoryBacking>`
	diskXML = `<disk type='vhostuser' device='disk' snapshot='no'>
  <driver name='qemu' type='raw'/>
  <source type='unix' path='%s'>
    <reconnect enabled='yes' timeout='1'/>
  </source>
  <target dev='vdb' bus='virtio'/>
</disk>`
	guestConfigText = `exported %s as %s

For libvirt, add this to <domain>:

%s

Add this to <devices>, with an unused target name:

%s

For QEMU, use these arguments with the guest's memory size. QEMU 9.2 and later take
reconnect-ms=1000 instead of reconnect=1.

-object memory-backend-memfd,id=mem,size=4G,share=on -machine memory-backend=mem
%s
%s
`
)

func newGuestConfig(e exports.Export) guestConfig {
	id := fmt.Sprintf("vhost-%08x", crc32.ChecksumIEEE([]byte(e.Name))) // QEMU allows fewer characters
	return guestConfig{Export: e, MemoryXML: memoryXML, DiskXML: fmt.Sprintf(diskXML, html.EscapeString(e.Socket)), QEMU: []string{
		"-chardev", fmt.Sprintf("socket,id=%s,path=%s,reconnect=1", id, strings.ReplaceAll(e.Socket, ",", ",,")),
		"-device", "vhost-user-blk-pci,chardev=" + id,
	}}
}

func printGuestConfig(w io.Writer, c guestConfig) error {
	_, err := fmt.Fprintf(w, guestConfigText, c.Volume, c.Name, c.MemoryXML, c.DiskXML, strings.Join(c.QEMU[:2], " "), strings.Join(c.QEMU[2:], " "))
	return err
}
