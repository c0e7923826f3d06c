package alarms

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"pstorage/itest/harness/atadisk"
)

// smartDisk is the disk that the real smartctl describes to the chunk server of h1.
type smartDisk struct {
	testing.TB // only what package atadisk calls is there
	*atadisk.Program
	dir string
	err error
}

func (d *smartDisk) Helper()          {}
func (d *smartDisk) TempDir() string  { return d.dir }
func (d *smartDisk) Skip(why ...any)  { d.Fatal(why...) }
func (d *smartDisk) Fatal(why ...any) { d.err = errors.New(fmt.Sprint(why...)) }

func (s *Site) setUpSmartctl() error {
	s.disk.dir = s.dir
	s.disk.Program = atadisk.New(&s.disk)
	return s.disk.err
}

// wearDisk gives a disk bad sectors. It restarts the chunk server, which then asks the disk at once
// instead of within ten minutes.
func wearDisk(ctx context.Context, s *Site) (string, func() error, error) {
	become := func(d atadisk.Disk) error {
		s.disk.Answer(d)
		_, err := s.CS[0].Stop()
		return errors.Join(s.disk.err, err, s.StartCS(ctx, 0))
	}
	return "8 reallocated sectors", func() error { return become(atadisk.Disk{}) }, become(atadisk.Disk{Reallocated: 8})
}
