package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// cleanupTimeout is how long a cancelled transfer may take to remove its temporary resources.
const cleanupTimeout = 10 * time.Second

// TransferOptions are the options of each export, import and conversion.
type TransferOptions struct {
	// Progress receives the position in the disk that has been reached, and the disk's size, in
	// bytes. It must not block, and may be nil.
	Progress func(position, size int64)
	// Track receives each temporary resource before it is created. The operation removes these
	// itself; if its process is killed, another one can pass them to CleanUp. It may be nil.
	Track func(TempResource) error
}

// transfer is one export, import or conversion.
type transfer struct {
	*Client
	options TransferOptions

	expected     int64         // bytes of data that the source has; 0: not known
	spaceTimeout time.Duration // how long writes may pause for lack of space; 0: no limit
}

func (t *transfer) track(r TempResource) error {
	if t.options.Track == nil {
		return nil
	}
	return t.options.Track(r)
}

// watch returns a device whose requests are reported as progress.
func (t *transfer) watch(d block.Device) block.Device {
	if t.options.Progress == nil {
		return d
	}
	return &watchedDevice{Device: d, progress: t.options.Progress}
}

type watchedDevice struct {
	block.Device
	progress func(position, size int64)

	mu       sync.Mutex
	position int64
}

// Submit implements block.Device.
func (d *watchedDevice) Submit(batch []*block.Request) {
	d.mu.Lock()
	for _, r := range batch {
		if end := r.Offset + r.Length; end > d.position {
			d.position = end
			d.progress(end, d.Size())
		}
	}
	d.mu.Unlock()
	d.Device.Submit(batch)
}

// isConflict reports whether an operation was refused, rather than having failed.
func isConflict(err error) bool { return CodeOf(err) == Refused || CodeOf(err) == Exists }

// TempResource is something that a transfer creates only for itself, and removes when it ends. It
// is reported to TransferOptions.Track before it is requested, since nobody can know whether an
// interrupted request succeeds.
type TempResource struct {
	Snapshot []byte `json:"snapshot,omitempty"` // its id
	Export   string `json:"export,omitempty"`   // its export file; if that was begun, both stay so that the export can resume
	Volume   string `json:"volume,omitempty"`   // its path
	Import   []byte `json:"import,omitempty"`   // id of the import that has made the volume
	File     string `json:"file,omitempty"`
}

const (
	// abandonedTimeout is how long CleanUp tries: a volume's lease lasts for some more seconds, and a
	// requested snapshot may still appear.
	abandonedTimeout  = 30 * time.Second
	abandonedInterval = time.Second
)

// CleanUp removes the temporary resources of a transfer that was killed.
func (c *Client) CleanUp(ctx context.Context, resources []TempResource) error {
	ctx, cancel := context.WithTimeout(ctx, abandonedTimeout)
	defer cancel()
	conn, err := c.Conn()
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range slices.Backward(resources) { // a file comes first in the list, and may be claimed for long
		err := r.remove(ctx, conn.Meta)
		for err != nil && retry.Sleep(ctx, abandonedInterval) == nil {
			err = r.remove(ctx, conn.Meta)
		}
		if status.Code(err) != codes.NotFound {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// remove removes a file, a snapshot or a volume, unless it has become something else. A file stays
// claimed until the tool that the killed command has started, and that shares its descriptor, has
// ended, too.
func (r TempResource) remove(ctx context.Context, meta metapb.MetaClient) error {
	if r.File != "" {
		return removeAbandoned(r.File)
	}
	if r.Snapshot != nil {
		if isPartialOf(r.Export, &metapb.Snapshot{Id: r.Snapshot}) {
			return nil
		}
		_, err := meta.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: r.Snapshot})
		return err
	}
	file, err := meta.Lookup(ctx, &metapb.LookupRequest{Path: r.Volume})
	if err != nil || !bytes.Equal(file.GetIncoming().GetSnapshot(), r.Import) {
		return err
	}
	_, err = meta.Remove(ctx, &metapb.RemoveRequest{Path: r.Volume, Identity: file.GetIdentity(), Force: true})
	return err
}

// dropSnapshot deletes a temporary snapshot, even after the transfer was cancelled.
func (t *transfer) dropSnapshot(id []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_, err := callMeta(ctx, t.Client, metapb.MetaClient.DeleteSnapshot, &metapb.DeleteSnapshotRequest{Id: id})
	return t.explainSnapshot("delete the temporary snapshot", err)
}

// dropUntaken deletes a temporary snapshot after the request for it has failed. If the metadata
// servers have given no definite answer, the snapshot may exist, or may still be being taken.
func (t *transfer) dropUntaken(request *metapb.SnapshotRequest, err error) {
	if CodeOf(err) == Unavailable {
		_ = t.dropSnapshot(request.Ids[0]) // most often there is none
	}
}

// takenBy matches the description of temporary snapshots. It names the process, and its host, that
// would delete them.
var takenBy = regexp.MustCompile(`^taken by \w+, process (\d+) of (.+)$`)

func (t *transfer) takenNow(command string) string {
	host, err := t.ThisHost()
	if err != nil {
		return "taken by " + command // only a process that outlives this one deletes it
	}
	return fmt.Sprintf("taken by %s, process %d of %s", command, os.Getpid(), cmp.Or(host.ID, host.Name))
}

// dropAbandoned deletes the temporary snapshots of a volume whose commands ran on this host and
// were killed, together with the processes that could have deleted them: for example by a power
// failure.
func (t *transfer) dropAbandoned(ctx context.Context, path string) {
	reply, err := callMeta(ctx, t.Client, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: path})
	if err != nil {
		return // the command itself reports such an error
	}
	for _, s := range reply.GetSnapshots() {
		if s.GetName() == "" && !s.GetProtected() && s.GetLabels()[views.BackupLabel] == "" && t.isAbandoned(s) {
			_ = t.dropSnapshot(s.GetId()) // the next run tries again
		}
	}
}

// isAbandoned reports whether the process that took a snapshot ran on this host and has ended.
func (t *transfer) isAbandoned(s *metapb.Snapshot) bool {
	host, err := t.ThisHost()
	by := takenBy.FindStringSubmatch(s.GetDescription())
	if err != nil || by == nil || by[2] != cmp.Or(host.ID, host.Name) {
		return false
	}
	process, err := strconv.Atoi(by[1])
	return err == nil && errors.Is(syscall.Kill(process, 0), syscall.ESRCH)
}
