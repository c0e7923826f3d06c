package fuse

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pstorage/blockstore/files"
)

func TestAWriteYieldsToUsersWhoMayRemoveItsFile(t *testing.T) {
	const directoryOwner, fileOwner, other, group = 1, 2, 3, 10
	for _, c := range []struct {
		mode, uid, gid uint32
		groups         string
		want           bool
	}{
		{0o555, 0, 0, "", true},
		{0o755, directoryOwner, 0, "", true},
		{0o577, directoryOwner, group, "", false},
		{0o755, fileOwner, 0, "", false},
		{0o777, other, 0, "", true},
		{0o775, other, group, "", true},
		{0o775, other, 0, "4 10 ", true},
		{0o775, other, 0, "100 ", false},
		{0o1777, other, group, "", false},
		{0o1777, fileOwner, 0, "", true},
		{0o1777, directoryOwner, 0, "", true},
	} {
		directory, status := files.Info{Mode: c.mode, UID: directoryOwner, GID: group}, "Name:\trm\nGroups:\t"+c.groups+"\n"
		if got := mayRemove(fuse.Owner{Uid: c.uid, Gid: c.gid}, status, directory, files.Info{UID: fileOwner}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
