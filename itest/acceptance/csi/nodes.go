package csi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/csi/datapath"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
)

// csiNodes kills and freezes the processes of a node while its volumes are in use.
func (j *runner) csiNodes(ctx context.Context) (string, error) {
	return j.withCSI(ctx, cluster.Options{}, func(s *csiSite) (string, error) {
		n, err := s.node(ctx, "node1", j.CSI.Device)
		if err != nil {
			return "", err
		}
		// Both nodes share this kernel, which maps a volume through NBD only once.
		other, err := s.node(ctx, "node2", datapath.Loop)
		if err != nil {
			return "", err
		}
		said := []string{j.CSI.Device + " devices"}
		for _, scenario := range []func() (string, error){
			func() (string, error) { return n.restarts(ctx) },
			func() (string, error) { return n.fence(ctx, other, "ext4", true) },
			func() (string, error) { return n.fence(ctx, other, "", true) },
			func() (string, error) { return n.fence(ctx, other, "ext4", false) },
			func() (string, error) { return n.fence(ctx, other, "", false) },
		} {
			result, err := scenario()
			if err != nil {
				return "", fmt.Errorf("after %q: %w", said, err)
			}
			said = append(said, result)
		}
		return strings.Join(said, "; "), nil
	})
}

// restarts restarts the driver, and with NBD also the data path, while a pod writes.
func (n *csiNode) restarts(ctx context.Context) (string, error) {
	const size = 320 << 20
	fsType := "ext4"
	steps := []func() error{func() error { n.Kill(); return n.startDriver(ctx) }}
	if n.device == datapath.NBD {
		steps = append(steps, func() error { n.dataPath.Kill(); return n.startDataPath(ctx) },
			func() error { return errors.Join(errorOnly(n.dataPath.Stop()), n.startDataPath(ctx)) })
	} else {
		fsType = "xfs" // the trial must not need CAP_SYS_RESOURCE, and the guest has no mkfs.xfs
	}
	p, err := n.newPod(ctx, "restarts", size, fsType)
	if err == nil {
		err = p.start(ctx)
	}
	if err != nil {
		return "", err
	}
	steps = append(steps, func() error {
		total, err := p.expand(ctx, 2*size)
		if err == nil && total <= size {
			err = fmt.Errorf("the expanded file system has %d bytes", total)
		}
		return err
	})
	written, longest, err := p.writeDuring(ctx, steps)
	if err == nil {
		err = errors.Join(p.unmount(ctx), p.start(ctx), p.verify(written, "first"), p.delete(ctx))
	}
	return fmt.Sprintf("%s and an expansion of %s during %d synced writes, the longest of %v", english.Count(len(steps)-1, "restart"), fsType, written,
		longest.Round(time.Millisecond)), err
}

// writeDuring writes records before, during and after each step.
func (p *csiPod) writeDuring(ctx context.Context, steps []func() error) (_ int64, longest time.Duration, err error) {
	var written atomic.Int64
	writing, stop := context.WithCancelCause(ctx)
	done := make(chan error, 1)
	go func() {
		for retry.Sleep(writing, 10*time.Millisecond) == nil {
			began := time.Now()
			if err := p.put(written.Load(), "first"); err != nil {
				stop(err)
				done <- err
				return
			}
			longest = max(longest, time.Since(began))
			written.Add(1)
		}
		done <- nil
	}()
	more := func() error {
		target := written.Load() + 20
		return csiEventually(writing, func() error {
			if written.Load() < target {
				return errors.New("the writes have stopped")
			}
			return nil
		})
	}
	err = more()
	for _, step := range steps {
		if err == nil {
			err = errors.Join(step(), more())
		}
	}
	stop(nil)
	err = errors.Join(err, <-done)
	return written.Load(), longest, err
}

// fence moves a volume away from a node whose data path is frozen or killed, and back again. The
// node then resumes with a write in flight, which must not take effect.
func (n *csiNode) fence(ctx context.Context, other *csiNode, fsType string, frozen bool) (string, error) {
	name := fmt.Sprintf("fence-%s-%v", fsType, frozen)
	old, err := n.newPod(ctx, name, 32<<20, fsType)
	if err == nil {
		err = errors.Join(old.start(ctx), old.put(0, "first"))
	}
	if err != nil {
		return "", err
	}
	resume, how := func() error { return n.startDataPath(ctx) }, "killed"
	if frozen {
		resume, how = func() error { return n.dataPath.Signal(syscall.SIGCONT) }, "frozen"
		if err := n.dataPath.Pause(); err != nil {
			return "", err
		}
	} else {
		n.dataPath.Kill()
	}
	late, began := make(chan error, 1), time.Now()
	go func() { late <- old.put(0, "stale") }()

	successor := other.pod(old.id, old.capability)
	err = errors.Join(old.detach(ctx), successor.start(ctx))
	took := time.Since(began)
	if err == nil {
		err = errors.Join(successor.verify(1, "first"), successor.put(0, "second"), successor.unmount(ctx), successor.detach(ctx), old.attach(ctx))
	}
	if err = errors.Join(err, resume()); err != nil {
		return "", err
	}
	select {
	case err = <-late:
	case <-time.After(csiPatience):
		return "", errors.New("the write on the fenced node neither fails nor succeeds")
	}
	if err == nil {
		return "", errors.New("a write on the fenced node has succeeded")
	}
	if err := errors.Join(old.unpublish(ctx), csiEventually(ctx, func() error { return old.start(ctx) })); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s moved from a %s node in %v", describeAccess(fsType), how, took.Round(100*time.Millisecond)),
		errors.Join(old.verify(1, "second"), old.delete(ctx))
}

func describeAccess(fsType string) string {
	if fsType == "" {
		return "raw block"
	}
	return fsType
}

// csiFull fills a cluster through a volume, and checks what the driver then reports.
func (j *runner) csiFull(ctx context.Context) (said string, err error) {
	disk := filepath.Join(j.Dir, "disk")
	if err := errors.Join(os.Mkdir(disk, 0o700), syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=160m")); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, syscall.Unmount(disk, syscall.MNT_DETACH)) }()
	return j.withCSI(ctx, cluster.Options{CSDirs: []string{filepath.Join(disk, "cs")}}, func(s *csiSite) (string, error) {
		n, err := s.node(ctx, "node1", j.CSI.Device)
		if err != nil {
			return "", err
		}
		filler, err := n.newPod(ctx, "filler", 1<<30, "")
		unformatted, second := n.newPod(ctx, "unformatted", 16<<20, "ext4")
		if err = errors.Join(err, second); err != nil {
			return "", err
		}
		if err := filler.fill(ctx); err != nil {
			return "", err
		}
		var creating error
		attempt := 0
		err = csiEventually(ctx, func() error {
			attempt++
			_, creating = n.newPod(ctx, fmt.Sprint("new", attempt), 1<<20, "")
			return wantFull(creating)
		})
		if err = errors.Join(err, wantFull(unformatted.start(ctx)), filler.delete(ctx)); err != nil {
			return "", err
		}
		return fmt.Sprintf("%q, and the same for formatting until a volume was deleted", status.Convert(creating).Message()),
			errors.Join(csiEventually(ctx, func() error { return unformatted.start(ctx) }), unformatted.put(0, "first"))
	})
}

// fill starts the pod, and writes until a write fails.
func (p *csiPod) fill(ctx context.Context) error {
	if err := p.start(ctx); err != nil {
		return err
	}
	f, err := p.open()
	if err != nil {
		return err
	}
	defer f.Close()
	data := []byte(strings.Repeat("data", 1<<18))
	for range 1024 {
		if errors.Join(errorOnly(f.Write(data)), f.Sync()) != nil {
			return nil
		}
	}
	return errors.New("the cluster never became full")
}

func wantFull(err error) error {
	if s := status.Convert(err); s.Code() != codes.ResourceExhausted || !strings.Contains(s.Message(), "cluster is full") {
		return fmt.Errorf("the result in a full cluster is %v", err)
	}
	return nil
}
