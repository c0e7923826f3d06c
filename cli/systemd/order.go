package systemd

import (
	"path/filepath"
	"strings"
)

const mountSources = "/etc/fstab and the mount units"

// GenerateLateServer writes a drop-in to a generator's directory, by which the front ends do not
// wait for the chunk server in serverDir. It replaces the template's drop-in of the same name.
func GenerateLateServer(dir, serverDir string) error {
	return writeFile(filepath.Join(dir, ChunkServer(serverDir)+".d", "order.conf"), mountSources, "# This server is on a network file system.\n")
}

// GenerateServerOnLUN is GenerateLateServer for a server on a disk of disks.list that is connected
// over iSCSI or NVMe. No mount unit makes that server stop before the disconnection.
func GenerateServerOnLUN(dir, serverDir string) error {
	return writeFile(filepath.Join(dir, ChunkServer(serverDir)+".d", "order.conf"), "/etc/pstorage/disks.list",
		"[Unit]\nAfter=open-iscsi.service iscsi.service iscsi-shutdown.service blk-availability.service\n"+
			"After=nvmf-autoconnect.service nvme-discoverd.service\n")
}

// GenerateMetadataMounts writes a drop-in to a generator's directory, by which the metadata server
// starts after local mounts and stops before them. systemd does not order those with "nofail".
func GenerateMetadataMounts(dir string, mounts []string) error {
	if len(mounts) == 0 {
		return nil
	}
	var text strings.Builder
	text.WriteString("[Unit]\n")
	for _, mount := range mounts {
		text.WriteString("After=" + escapePath(mount) + ".mount\n")
	}
	return writeFile(filepath.Join(dir, MetadataServer+".d", "02-pstorage-mounts.conf"), mountSources, text.String())
}
