package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
	"pstorage/meta/fsm"
)

// volume is the kind of volume that a job uses.
type volume int

const (
	mainVolume     volume = iota // fully written
	lightVolume                  // fully written, for the light reader
	emptyVolume                  // created for one run
	cloneVolume                  // cloned from the main volume for one run
	freshVolume                  // cloned from the main volume, and only read
	usedVolume                   // likewise, after a tenth of its blocks was overwritten
	treeVolume                   // created for one run of mkfs
	databaseVolume               // has pgbench's tables
	wideVolume                   // has one block in each wideStride
	smallVolumes                 // fully written, and all used at once
	tableVolume                  // has a log, and one page in each tableStride
)

const smallVolumeCount = 16

// wideStride gives a sparse volume as many files and pages of block tables as a full one has.
const wideStride = 4 << 20

func (v volume) name() string {
	return [...]string{"main", "light", "empty", "clone", "fresh", "used", "tree", "database", "wide", "small", "table"}[v]
}

func (v volume) size(c config) int64 {
	return [...]int64{c.size, 64 << 20, 1 << 40, c.size, c.size, c.size, 16 << 30, 4 << 30, 512 << 30, 16 << 20, tableBytes + logBytes}[v]
}

// temporary reports whether each run needs a new volume.
func (v volume) temporary() bool { return v == emptyVolume || v == cloneVolume || v == treeVolume }

// volumeName returns the name of a volume, or of the latest one if it is temporary.
func (s *site) volumeName(v volume) string {
	if v.temporary() {
		return s.temporary[len(s.temporary)-1]
	}
	return v.name()
}

// volumeNames returns the names of all volumes that a job uses at once.
func (s *site) volumeNames(v volume) (names []string) {
	if v != smallVolumes {
		return []string{s.volumeName(v)}
	}
	for i := range smallVolumeCount {
		names = append(names, fmt.Sprint(v.name(), i))
	}
	return names
}

func (s *site) uri(v volume) string {
	if s.cluster == nil {
		return fileScheme + filepath.Join(s.dir, "file")
	}
	return s.cluster.NBD(s.volumeName(v))
}

func (s *site) fillRaw(ctx context.Context, c config) error {
	_, err := workload.Fio(ctx, s.dir, append((&contender{uri: s.uri(mainVolume)}).fioEngine(),
		"--name=fill", "--rw=write", "--bs=1m", "--iodepth=4", "--end_fsync=1", fmt.Sprint("--size=", c.size))...)
	return err
}

// createFilled creates a volume, writes all of it, and measures the flush that follows.
func (s *site) createFilled(ctx context.Context, c config, v volume) (o outcome, err error) {
	if err := s.create(ctx, c, v); err != nil {
		return o, err
	}
	s.volumes[v] = true
	client, err := nbd.Connect(s.uri(v))
	if err != nil {
		return o, err
	}
	defer client.Close()
	unix.Sync()
	stop, began := s.watch(ctx), time.Now()
	err = workload.Fill(ctx, client, v.size(c))
	written := time.Now()
	err = errors.Join(err, client.Flush())
	o.iops, o.flush = float64(v.size(c)>>20)/written.Sub(began).Seconds(), time.Since(written)
	seen, watchErr := stop()
	o.observed = seen
	return o, errors.Join(err, watchErr)
}

// provide creates a volume unless it exists and can be used again.
func (s *site) provide(ctx context.Context, c config, v volume) error {
	if s.name == rawName || s.volumes[v] {
		return nil
	}
	if err := s.unpin(); err != nil {
		return err
	}
	if s.volumes[v] = !v.temporary(); s.volumes[v] {
		return s.create(ctx, c, v)
	}
	if len(s.temporary) == 0 {
		files, err := s.chunkFiles()
		if err != nil {
			return err
		}
		s.permanentFiles = len(files)
	}
	s.created++ // An export never leads to a second volume of the same name.
	s.temporary = append(s.temporary, fmt.Sprint(v.name(), s.created))
	return s.create(ctx, c, v)
}

func (s *site) create(ctx context.Context, c config, v volume) error {
	for _, name := range s.volumeNames(v) {
		if err := s.createNamed(ctx, c, v, name); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) createNamed(ctx context.Context, c config, v volume, name string) (err error) {
	if s.ceph != nil {
		return s.createImage(ctx, c, name, v.size(c))
	}
	if v == cloneVolume || v == freshVolume || v == usedVolume {
		err = s.clone(ctx, v)
	} else {
		_, err = s.cluster.Run(ctx, "create", name, "-s", fmt.Sprint(v.size(c)))
	}
	switch {
	case err != nil:
		return err
	case v == smallVolumes:
		return workload.FillVolume(ctx, s.cluster.NBD(name), v.size(c))
	case v == usedVolume:
		return s.overwriteTenth(ctx, c, v)
	case v == databaseVolume:
		return s.createDatabase(ctx, v)
	case v == wideVolume:
		return s.sweep(ctx, c, "write", wideStride)
	case v == tableVolume:
		return s.withDatabase(ctx, (*modelDatabase).fill)
	}
	return nil
}

func (s *site) clone(ctx context.Context, v volume) error {
	if !s.hasSnapshot {
		if _, err := s.cluster.Run(ctx, "snapshot", "create", mainVolume.name(), "--name", "base"); err != nil {
			return err
		}
		s.hasSnapshot = true
	}
	_, err := s.cluster.Run(ctx, "clone", mainVolume.name()+"@base", s.volumeName(v))
	return err
}

// overwriteTenth writes a random tenth of a volume's blocks.
func (s *site) overwriteTenth(ctx context.Context, c config, v volume) error {
	_, err := workload.Fio(ctx, s.dir, append((&contender{uri: s.uri(v)}).fioEngine(), "--name=use", "--rw=randwrite", "--bs=4k", "--iodepth=32",
		"--end_fsync=1", fmt.Sprint("--size=", v.size(c)), fmt.Sprint("--io_size=", v.size(c)/10&^4095))...)
	return err
}

// sweep reads or writes the first block of each stride of the wide volume.
func (s *site) sweep(ctx context.Context, c config, rw string, stride int64) error {
	size := wideVolume.size(c)
	_, err := workload.Fio(ctx, s.dir, append((&contender{uri: s.uri(wideVolume)}).fioEngine(), "--name=sweep", fmt.Sprint("--rw=", rw, ":", stride-4096),
		"--bs=4k", "--iodepth=128", "--end_fsync=1", fmt.Sprint("--size=", size), fmt.Sprint("--io_size=", size/stride*4096))...)
	return err
}

// warmUp brings the wide volume into the state of a lasting load, which random requests take longer
// than a run to reach. Reads load the block tables, and writes add the chunks to the activity log.
func (s *site) warmUp(ctx context.Context, c config, j job) error {
	switch {
	case j.volume != wideVolume:
		return nil
	case j.idle:
		return s.awaitClosed(ctx, j.volume)
	case j.writes():
		return s.sweep(ctx, c, "write", fsm.DefaultChunkSize)
	}
	return s.sweep(ctx, c, "read", wideStride)
}

// deleteTemporary deletes the temporary volumes, and waits until the chunk servers have deleted
// their files.
func (s *site) deleteTemporary(ctx context.Context) error {
	if len(s.temporary) == 0 {
		return nil
	}
	for _, name := range s.temporary {
		if _, err := s.cluster.Run(ctx, "rm", name, "--force"); err != nil {
			return err
		}
	}
	s.temporary = nil
	return eventually.Within(ctx, settleTimeout, 200*time.Millisecond, func(context.Context) error {
		files, err := s.chunkFiles()
		if err != nil || len(files) <= s.permanentFiles {
			return eventually.Abort(err)
		}
		return fmt.Errorf("%d files of deleted volumes remain", len(files)-s.permanentFiles)
	})
}

// chunkFiles returns the files of all replicas.
func (s *site) chunkFiles() (files []string, err error) {
	for i := range s.cluster.CS {
		root := filepath.Join(s.cluster.CSDir(i), "store", "chunks")
		err = errors.Join(err, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.Type().IsRegular() {
				files = append(files, path)
			}
			return ignoreGone(err)
		}))
	}
	return files, err
}

// prepareCache evicts the chunk files before cold reads, and pins them before warm reads. They stay
// pinned until a job needs something else.
func (s *site) prepareCache(ctx context.Context, j job) error {
	if s.ceph != nil {
		return s.prepareCephCache(ctx, j)
	}
	light := j.volume == lightVolume
	isPinned := len(s.pinned) > 0 && s.pinnedLight == light
	if s.cluster == nil || j.warm && isPinned {
		return nil
	}
	if err := s.unpin(); err != nil || !j.reads() {
		return err
	}
	files, err := s.chunkFiles()
	if light {
		files = s.lightFiles
	}
	if err == nil && len(files) == 0 {
		err = errors.New("the chunk files were not found")
	}
	prepare := evict
	if j.warm {
		prepare, s.pinnedLight = s.pin, light
	}
	for _, path := range files {
		err = errors.Join(err, ignoreGone(prepare(path)))
	}
	if len(s.pinned) < len(files) { // Files that cannot be pinned are read again before the next run.
		err = errors.Join(err, s.unpin())
	}
	return err
}

// pin reads a file into the page cache, and locks it there if the limit on locked memory allows.
func (s *site) pin(path string) error {
	release, err := hold(path)
	if err == nil {
		s.pinned = append(s.pinned, release)
		return nil
	}
	return errors.Join(release(), withFile(path, func(f *os.File) error {
		_, err := io.Copy(io.Discard, f)
		return err
	}))
}

func (s *site) unpin() (err error) {
	for _, release := range s.pinned {
		err = errors.Join(err, release())
	}
	s.pinned = nil
	return err
}

func evict(path string) error {
	return withFile(path, func(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) })
}

func withFile(path string, do func(*os.File) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return do(f)
}
