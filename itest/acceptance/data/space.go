package data

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

const (
	// giveBack is how long the chunk servers may take to free space, as they merge layers and
	// remove deleted files in the background.
	giveBack = 3 * time.Minute
	// trimSize is the most bytes that one request trims.
	trimSize = 512 << 20
)

// space checks that the chunk servers free the space of data that are not needed any more,
// according to du.
func (j *runner) space(ctx context.Context) (string, error) {
	c, err := j.Processes(ctx, 2*j.Spaced)
	if err != nil {
		return "", err
	}
	s := &spaceTrial{Cluster: c, bytes: j.Spaced}
	err = s.run(ctx)
	return strings.Join(s.said, "; "), errors.Join(err, c.Stop())
}

type spaceTrial struct {
	*cluster.Cluster
	bytes int64
	empty int64 // size of the folders without any data
	said  []string
}

// spaceStep is an action, with the data that are left after it, and the tolerance as a fraction of
// all written data.
type spaceStep struct {
	name   string
	do     func(context.Context) error
	left   int64
	within float64
}

func (s *spaceTrial) run(ctx context.Context) (err error) {
	if _, err = s.Run(ctx, "set-config", "mds.wd.remove_grace=1s"); err != nil {
		return err
	}
	if s.empty, err = s.DiskUsage(""); err != nil {
		return err
	}
	all, half := s.bytes, s.bytes/2
	for _, step := range []spaceStep{
		{"written", s.fill("v", all), all, 0.03},
		{"a half overwritten after a snapshot", s.each(s.command("snapshot", "create", "v", "--name", "s"), s.fill("v", half)), all + half, 0.03},
		{"the snapshot deleted", s.command("snapshot", "delete", "v@s", "--yes"), all, 0.03},
		{"all trimmed", s.clear("v", nbd.CmdTrim, all), 0, 0.01},
		{"a half written again", s.fill("v", half), half, 0.03},
		{"zeroes written", s.clear("v", nbd.CmdWriteZeroes, half), 0, 0.01},
		{"a half written, and as much to a clone", s.each(s.fill("v", half),
			s.command("snapshot", "create", "v", "--name", "s"), s.command("clone", "v@s", "w"), s.fill("w", half)), all, 0.03},
		{"the clone removed", s.remove("w"), half, 0.03},
		{"the volume removed", s.remove("v"), 0, 0.01},
	} {
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		if err := s.await(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

// await waits until the folders take no more than the remaining data times the number of replicas,
// plus the tolerance.
func (s *spaceTrial) await(ctx context.Context, step spaceStep) error {
	began, replicas := time.Now(), int64(len(s.CS))
	return eventually.Within(ctx, giveBack, 200*time.Millisecond, func(context.Context) error {
		n, err := s.DiskUsage("")
		if err != nil {
			return eventually.Abort(err)
		}
		n -= s.empty
		over := float64(n-step.left*replicas) / float64(s.bytes*replicas)
		switch {
		case over < -step.within:
			return eventually.Abort(fmt.Errorf("%s: %d bytes are used, too few for %d on %d replicas", step.name, n, step.left, replicas))
		case over > step.within:
			return fmt.Errorf("%s: %d bytes are used, an excess of %.1f %% of the written data", step.name, n, 100*over)
		}
		s.said = append(s.said, fmt.Sprintf("%s: %s (%+.2f %%) after %v", step.name, size.Format(uint64(max(n, 0))),
			100*over, time.Since(began).Round(100*time.Millisecond)))
		return nil
	})
}

func (s *spaceTrial) each(all ...func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, do := range all {
			if err := do(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func (s *spaceTrial) command(args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := s.Run(ctx, args...)
		return err
	}
}

func (s *spaceTrial) fill(volume string, bytes int64) func(context.Context) error {
	return func(ctx context.Context) error { return workload.FillVolume(ctx, s.NBD(volume), bytes) }
}

// clear zeroes or trims what was written, with the given command.
func (s *spaceTrial) clear(volume string, command uint16, bytes int64) func(context.Context) error {
	return func(context.Context) error {
		client, err := nbd.Connect(s.NBD(volume))
		if err != nil {
			return err
		}
		defer client.Close()
		for at := int64(0); at < bytes; at += trimSize {
			if err := client.Do(&nbd.Op{Command: command, Offset: at, Length: uint32(min(trimSize, bytes-at))}); err != nil {
				return err
			}
		}
		return client.Flush()
	}
}

// remove removes a volume with its snapshots, once the front end has closed it.
func (s *spaceTrial) remove(volume string) func(context.Context) error {
	return func(ctx context.Context) error {
		for end := time.Now().Add(giveBack); ; {
			_, err := s.Run(ctx, "rm", volume, "--yes")
			if err == nil || time.Now().After(end) {
				return err
			}
			if retry.Sleep(ctx, 200*time.Millisecond) != nil {
				return err
			}
		}
	}
}
