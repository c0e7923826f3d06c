package disk

import (
	"context"
	"io"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"

	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/store"
	"pstorage/itest/harness/loopdisk"
	"pstorage/meta/metapb"
)

// registrar gives every new chunk server the ID 1025.
type registrar struct{ metapb.MetaClient }

func (registrar) CreateServer(context.Context, *metapb.CreateServerRequest, ...grpc.CallOption) (*metapb.CreateServerReply, error) {
	return &metapb.CreateServerReply{Id: 1025, Cluster: "pcs1", ClusterId: []byte("0123456789abcdef")}, nil
}

// mountedDisk returns a listed disk with an empty file system.
func (h *metadataHost) mountedDisk() (*loopdisk.Disk, provision.Disk) {
	h.env.Out = io.Discard
	loop := loopdisk.New(h.t).Plug("")
	d := provision.Disk{Cluster: "pcs1", Mount: filepath.Join(h.root, "ssd")}
	d.UUID = loop.Shell(`mkfs.ext4 -q "$DISK" && mkdir ` + d.Mount + ` && mount "$DISK" ` + d.Mount + ` && blkid -p -o value -s UUID "$DISK"`)
	h.check(d.Record(h.env))
	return loop, d
}

func TestADiskWithAJournalIsRemovedOnlyIfItHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		failed bool
	}{
		"damaged files": {"mkdir old && touch old/raft.db old/secret.key", false},
		"read-only":     {`mount -o remount,ro "$PWD"`, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newMetadataHost(t)
			loop, d := h.mountedDisk()
			server := filepath.Join(h.root, "cs")
			_, err := cs.Create(t.Context(), cs.CreateOptions{Dir: server, Meta: registrar{}})
			h.check(err)
			h.check(cs.AddJournal(server, filepath.Join(d.Mount, "wal"), store.MinJournal))
			loop.Shell("cd " + d.Mount + " && " + c.script)
			if err = (&localDisk{Disk: d, env: h.env}).remove(t.Context(), plan.Options{}); c.failed {
				h.check(err)
			} else {
				h.refused(err, "holds 1 write journal")
			}
		})
	}
}

func TestACloneIsNotTakenForTheMountedDisk(t *testing.T) {
	h, ctx := newMetadataHost(t), t.Context()
	original, d := h.mountedDisk()
	clone := loopdisk.New(t).Plug("")
	clone.Shell(`mkfs.ext4 -q -U ` + d.UUID + ` "$DISK"`)
	_, err := findLocal(ctx, h.env, original.Device)
	h.check(err)
	_, errFind := findLocal(ctx, h.env, clone.Device)
	_, _, errAdd := provision.Steps(ctx, h.env, clone.Device, provision.Metadata, provision.Options{})
	_, _, errReplace := provision.ReformatSteps(ctx, h.env, clone.Device, provision.Options{Erase: true})
	for _, err := range []error{errFind, errAdd, errReplace} {
		h.refused(err, "is a copy of "+original.Device)
	}
}

func TestACleanedDiskIsListedAsEmptyOnlyUntilItIsReused(t *testing.T) {
	h, loop := newMetadataHost(t), loopdisk.New(t).Plug("")
	loop.Shell(`echo start=1MiB,name=pstorage-unfinished | sfdisk -q --no-reread --no-tell-kernel --label gpt "$DISK"`)
	device, err := drive.Find(loop.Device)
	h.check(err)
	for _, label := range []string{"pstorage", "photos"} {
		loop.Shell(`mkfs.ext4 -q -F -E offset=1048576,nodiscard -L ` + label + ` "$DISK" 64M`)
		all, err := unusedAmong(t.Context(), h.env, []drive.Disk{device})
		if h.check(err); len(all) != 1 || (all[0].State == "empty") != (label == "pstorage") {
			t.Errorf("with the label %s: %+v", label, all)
		}
	}
}
