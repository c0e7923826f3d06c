package backups

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"pstorage/admin/views"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/s3"
	"pstorage/itest/harness/workload"
)

// lab is a volume, its expected contents, and a repository behind a proxy. Every scenario has its
// own, so its methods share the scenario's context.
type lab struct {
	repository
	ctx    context.Context
	proxy  *s3.Proxy
	volume string
	random *rand.Rand
	data   []byte
	saved  []saved // the backups that must be restorable, oldest first
}

// saved is a backup and the checksum of its expected contents.
type saved struct {
	views.Backup
	sum [sha256.Size]byte
}

func (b saved) name() string { return b.Volume + "@" + b.ID }

// prepare fills the volume, and creates the repository with a first backup.
func (l *lab) prepare() error {
	if err := l.site.createVolume(l.ctx, l.volume, int64(len(l.data))); err != nil {
		return err
	}
	return l.initialize()
}

// initialize creates a repository at the lab's location, with a first backup.
func (l *lab) initialize() error {
	l.saved = nil
	return steps(func() error { return l.do(l.ctx, "init") }, l.changing(1), l.backUp)
}

// changing returns a step that overwrites a share of the volume's blocks with random data.
func (l *lab) changing(share float64) func() error {
	return func() error {
		blocks := len(l.data) / mib
		chosen := l.random.Perm(blocks)[:max(1, int(share*float64(blocks)))]
		return writeBlocks(l.site.Cluster.NBD(l.volume), chosen, l.random, func(block int) []byte { return l.data[block*mib:][:mib] })
	}
}

// writeBlocks writes random data to blocks of 1 MiB, through the buffers that buffer returns.
func writeBlocks(uri string, blocks []int, random *rand.Rand, buffer func(block int) []byte) error {
	client, err := nbd.Connect(uri)
	if err != nil {
		return err
	}
	defer client.Close()
	for _, block := range blocks {
		data := buffer(block)
		copy(data, blockdata.Colliding(random.Uint64(), len(data)))
		if err := client.Write(data, int64(block)*mib); err != nil {
			return err
		}
	}
	return client.Flush()
}

func (l *lab) backUp() error {
	b, err := l.create(l.ctx, l.volume)
	if err == nil {
		l.saved = append(l.saved, saved{b, sha256.Sum256(l.data)})
	}
	return err
}

func (l *lab) latest() saved { return l.saved[len(l.saved)-1] }

// pruneArguments delete all backups but the latest, and free their space at once.
var pruneArguments = []string{"prune", "--keep-last", "1", "--grace", "0s", "--yes"}

func (l *lab) prune() error {
	l.saved = l.saved[len(l.saved)-1:]
	return l.do(l.ctx, pruneArguments...)
}

// verify ends all faults, and checks that the repository is intact and restores every saved backup.
func (l *lab) verify() error {
	l.proxy.Inject(nil)
	for _, b := range l.saved {
		if err := l.restoreFile(b); err != nil {
			return err
		}
	}
	return l.do(l.ctx, "check")
}

// adopt saves the backups that an interrupted command completed without reporting them.
func (l *lab) adopt() error {
	list, err := l.backups(l.ctx, "list")
	for _, b := range list {
		if !slices.ContainsFunc(l.saved, func(s saved) bool { return s.ID == b.ID }) {
			l.saved = append(l.saved, saved{b, sha256.Sum256(l.data)})
		}
	}
	return err
}

func (l *lab) imagePath() string { return filepath.Join(l.site.dir, l.volume+".raw") }

// restoreFile restores a backup to a file and compares it. The error is a failure only if the
// command has refused the restore and left no file.
func (l *lab) restoreFile(b saved) error {
	restoreErr := l.do(l.ctx, "restore", b.name(), "--file", l.imagePath())
	found, err := l.checkImage(b)
	if err == nil && found != (restoreErr == nil) {
		err = fmt.Errorf("the restore of %s ended with %v, but file exists = %v", b.At(), restoreErr, found)
	}
	if err != nil {
		return err
	}
	return restoreErr
}

// checkImage compares the restored file, if there is one, and removes it.
func (l *lab) checkImage(b saved) (found bool, _ error) {
	data, err := os.ReadFile(l.imagePath())
	switch {
	case errors.Is(err, os.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case sha256.Sum256(data) != b.sum:
		return true, fmt.Errorf("the file restored from %s: %w", b.At(), workload.ErrDiffers)
	}
	return true, os.Remove(l.imagePath())
}

func (l *lab) restoredVolume() string { return l.volume + "-restored" }

func (l *lab) restoreArguments() []string {
	return []string{"restore", l.latest().name(), "--to", l.restoredVolume()}
}

// restoreVolume restores the latest backup to a volume, compares the volume, and deletes it.
func (l *lab) restoreVolume() error {
	if err := l.do(l.ctx, l.restoreArguments()...); err != nil {
		return err
	}
	if err := l.checkVolume(l.site.Cluster.NBD(l.restoredVolume())); err != nil {
		return err
	}
	return l.site.deleteVolume(l.ctx, l.restoredVolume())
}

// checkVolume compares an NBD export with the latest backup.
func (l *lab) checkVolume(uri string) error {
	client, err := nbd.Connect(uri)
	if err != nil {
		return err
	}
	defer client.Close()
	sum, block := sha256.New(), make([]byte, mib)
	for offset := int64(0); offset < client.Size; offset += mib {
		if err := client.Read(block, offset); err != nil {
			return err
		}
		sum.Write(block)
	}
	if want := l.latest().sum; !bytes.Equal(sum.Sum(nil), want[:]) {
		return fmt.Errorf("%s: %w", uri, workload.ErrDiffers)
	}
	return nil
}

// snapshot is the contents of a repository, by key.
type snapshot map[string][]byte

func (l *lab) snapshot() (snapshot, error) {
	store, err := l.store()
	if err != nil {
		return nil, err
	}
	contents := snapshot{}
	for info, err := range store.List(l.ctx, "") {
		if err == nil {
			contents[info.Key], err = store.Get(l.ctx, info.Key)
		}
		if err != nil {
			return nil, err
		}
	}
	return contents, nil
}

// reset gives the repository exactly these contents.
func (l *lab) reset(want snapshot) error {
	store, err := l.store()
	if err != nil {
		return err
	}
	have, err := l.snapshot()
	for key := range have {
		if _, keep := want[key]; !keep && err == nil {
			err = store.Delete(l.ctx, key)
		}
	}
	for key, data := range want {
		if old, exists := have[key]; err == nil && (!exists || !bytes.Equal(old, data)) {
			err = l.site.Server.Overwrite(l.ctx, l.bucket, l.prefix+"/"+key, data)
		}
	}
	return err
}
