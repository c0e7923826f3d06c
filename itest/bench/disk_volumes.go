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

	"pstorage/internal/retry"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

// volume is the kind of volume that a job uses.
type volume int

const (
	mainVolume  volume = iota // fully written
	lightVolume               // fully written, for the light reader
	emptyVolume               // created for one run
	cloneVolume               // cloned from the main volume for one run
	usedVolume                // likewise, and a tenth of its blocks is overwritten
)

func (v volume) name() string { return [...]string{"main", "light", "empty", "clone", "used"}[v] }

func (v volume) size(c config) int64 {
	return [...]int64{c.size, 64 << 20, emptySize, c.size, c.size}[v]
}

const emptySize = 1 << 40

func (s *site) uri(v volume) string {
	if s.cluster == nil {
		return fileScheme + filepath.Join(s.dir, "file")
	}
	return s.cluster.NBD(v.name())
}

func (s *site) fillRaw(ctx context.Context, c config) error {
	_, err := workload.Fio(ctx, s.dir, append((&contender{uri: s.uri(mainVolume)}).fioEngine(),
		"--name=fill", "--rw=write", "--bs=1m", "--iodepth=4", "--end_fsync=1", fmt.Sprint("--size=", c.size))...)
	return err
}

// createFilled creates a volume, writes all of it, and measures the flush that follows.
func (s *site) createFilled(ctx context.Context, c config, v volume) (o outcome, err error) {
	if _, err := s.cluster.Run(ctx, "create", v.name(), "-s", fmt.Sprint(v.size(c))); err != nil {
		return o, err
	}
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

// provide creates a volume that lasts for one run. remove deletes it, and waits until the chunk
// servers have deleted its files.
func (s *site) provide(ctx context.Context, c config, v volume) (remove func() error, err error) {
	create := []string{"create", v.name(), "-s", fmt.Sprint(emptySize)}
	switch v {
	case mainVolume, lightVolume:
		return func() error { return nil }, nil
	case cloneVolume, usedVolume:
		create = []string{"clone", mainVolume.name() + "@base", v.name()}
		if !s.hasSnapshot {
			if _, err := s.cluster.Run(ctx, "snapshot", "create", mainVolume.name(), "--name", "base"); err != nil {
				return nil, err
			}
			s.hasSnapshot = true
		}
	}
	before, err := s.chunkFiles()
	if err != nil {
		return nil, err
	}
	if _, err = s.cluster.Run(ctx, create...); err == nil && v == usedVolume {
		err = s.overwriteTenth(ctx, c, v)
	}
	return func() error { return errors.Join(s.unpin(), s.deleteVolume(ctx, v, len(before))) }, err
}

// overwriteTenth writes a random tenth of a volume's blocks.
func (s *site) overwriteTenth(ctx context.Context, c config, v volume) error {
	_, err := workload.Fio(ctx, s.dir, append((&contender{uri: s.uri(v)}).fioEngine(), "--name=use", "--rw=randwrite", "--bs=4k", "--iodepth=32",
		"--end_fsync=1", fmt.Sprint("--size=", v.size(c)), fmt.Sprint("--io_size=", v.size(c)/10&^4095))...)
	return err
}

func (s *site) deleteVolume(ctx context.Context, v volume, filesBefore int) error {
	if _, err := s.cluster.Run(ctx, "rm", v.name(), "--force"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for {
		files, err := s.chunkFiles()
		if err != nil || len(files) <= filesBefore {
			return err
		}
		if err := retry.Sleep(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("%d files of the deleted volume remain: %w", len(files)-filesBefore, err)
		}
	}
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
func (s *site) prepareCache(j job) error {
	if s.cluster == nil || j.warm && len(s.pinned) > 0 && s.pinnedFor == j.volume {
		return nil
	}
	if err := s.unpin(); err != nil || j.writes() {
		return err
	}
	files, err := s.chunkFiles()
	if j.volume == lightVolume {
		files = s.lightFiles
	}
	if err == nil && len(files) == 0 {
		err = errors.New("the chunk files were not found")
	}
	prepare := evict
	if j.warm {
		prepare, s.pinnedFor = s.pin, j.volume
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
