package proxmox

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"pstorage/itest/harness/blockdata"
)

// diskSize is the size of an EFI disk, which is not a multiple of any chunk or block size.
const diskSize = 528 << 10

// random returns data that differs with each call.
func (s *site) random(size int) []byte {
	s.seed++
	return blockdata.Colliding(s.seed, size)
}

// alloc creates a disk with the next free name, and assigns its guest to the host.
func (h *host) alloc(vmid int) (volid string) {
	h.assign(vmid, h)
	return h.call("vdisk_alloc", storage, vmid, "raw", nil, diskSize>>10)[0]
}

// filled creates a disk with data and leaves it active.
func (h *host) filled(vmid int) (volid string, data []byte) {
	volid = h.alloc(vmid)
	return volid, h.overwrite(h.activate(volid))
}

// activate activates a disk, or a snapshot of it, and returns the device.
func (h *host) activate(volid string, snapshot ...any) (device string) {
	return h.call("map_volume", append([]any{volid}, snapshot...)...)[0]
}

func (h *host) deactivate(volid string, snapshot ...any) {
	h.call("deactivate_volumes", append([]any{[]string{volid}}, snapshot...)...)
}

func (h *host) tryWrite(device string, data []byte) error {
	_, _, err := h.run(data, "dd", "of="+device, "bs=1M", "iflag=fullblock", "conv=notrunc,nocreat,fsync", "status=none")
	return err
}

// overwrite writes new data to the beginning of a device, and returns it.
func (h *host) overwrite(device string) []byte {
	data := h.random(diskSize)
	must(h.tryWrite(device, data))
	return data
}

// compare checks the size and the contents of a device.
func (h *host) compare(device string, want []byte) {
	got, _, err := h.run(nil, "dd", "if="+device, "bs=1M", "iflag=direct", "status=none")
	must(err)
	require(bytes.Equal(got, want), "%s on host %s has the wrong contents (%d bytes, want %d)", device, h.name, len(got), len(want))
}

// verify activates a disk, or a snapshot of it, and checks its contents.
func (h *host) verify(volid string, want []byte, snapshot ...any) {
	h.compare(h.activate(volid, snapshot...), want)
}

// list returns the sorted volume IDs of a guest, or those of all guests if vmid is nil.
func (h *host) list(vmid any) (volids []string) {
	var images map[string][]struct{ Volid string }
	must(json.Unmarshal([]byte(h.call("vdisk_list", storage, vmid)[0]), &images))
	for _, image := range images[storage] {
		volids = append(volids, image.Volid)
	}
	slices.Sort(volids)
	return volids
}

// mapped returns the volumes and snapshots that are mapped on the host.
func (h *host) mapped() []string {
	return strings.Fields(h.shell(`[ ! -d /dev/pstorage ] || find /dev/pstorage -type l -printf '%P\n' | sort`))
}

// volumeName returns the name in the cluster of a volume ID.
func volumeName(volid string) string {
	return storage + "/" + volid[strings.LastIndexAny(volid, ":/")+1:]
}

// attached returns the names of the hosts to which a disk is attached.
func (s *site) attached(volid string) (hosts []string) {
	for _, a := range query[[]struct{ Host, State string }](s, "attachments", volumeName(volid)) {
		if a.State != "detached" {
			hosts = append(hosts, a.Host)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// snapshots returns the names of a disk's snapshots.
func (s *site) snapshots(volid string) (names []string) {
	for _, snapshot := range query[[]struct{ Name string }](s, "snapshot", "list", volumeName(volid)) {
		names = append(names, snapshot.Name)
	}
	return names
}

// pending returns the number of deleted volumes and snapshots whose data is still stored.
func (s *site) pending() int { return len(query[[]struct{}](s, "ls", "--pending")) }

// requireEmpty checks that no volume or device is left.
func (s *site) requireEmpty() {
	equal("volumes", query[[]struct{ Name string }](s, "ls", storage), "[]")
	equal("devices on host a", s.a.mapped(), "[]")
	equal("devices on host b", s.b.mapped(), "[]")
}

// stream returns the contents of a disk in the format raw+size.
func stream(data []byte) []byte {
	return append(binary.LittleEndian.AppendUint64(nil, uint64(len(data))), data...)
}

// file is an argument that stands for an open file (files/call.pl).
type file struct {
	Path string `json:"file"`
	Mode string `json:"mode"`
}

// input returns a file from which a call can read the content.
func (s *site) input(content []byte) file {
	s.seed++
	f := file{s.path(fmt.Sprint("stream", s.seed)), "<"}
	must(os.WriteFile(f.Path, content, 0o644))
	return f
}

// importArguments returns the arguments of volume_import.
func importArguments(from file, volid string, mayRename int) []any {
	return []any{from, volid, "raw+size", nil, nil, 0, mayRename}
}

// export returns the stream of a disk, or of a snapshot if that is not nil.
func (h *host) export(volid string, snapshot any) []byte {
	to := file{h.path("exported"), ">"}
	h.call("volume_export", to, volid, "raw+size", snapshot, nil, 0)
	content, err := os.ReadFile(to.Path)
	must(err)
	return content
}
