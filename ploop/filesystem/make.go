// Package filesystem makes file systems in ploop disks, with the host's own programs, and reads how
// full they are.
package filesystem

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/ploop/gpt"
)

// Types are the file systems that can be made.
var Types = []string{"ext4", "ext3", "xfs"}

// Options says which file system to make.
type Options struct {
	Type      string // one of Types
	Label     string
	BlockSize int64 // bytes; 0: as the program chooses
	// NoLazy has ext3 and ext4 initialize everything at once, rather than when they are mounted.
	NoLazy bool
}

// ErrType: there is no such file system here.
var ErrType = errors.New("unknown file system type")

func (o Options) command(ctx context.Context, file string) (*exec.Cmd, error) {
	var line []string
	switch o.Type {
	case "ext3", "ext4":
		lazy := 1
		if o.NoLazy {
			lazy = 0
		}
		line = []string{"mkfs." + o.Type, "-q", "-F", "-E", fmt.Sprintf("nodiscard,lazy_itable_init=%d,lazy_journal_init=%d", lazy, lazy)}
		if o.BlockSize != 0 {
			line = append(line, "-b", strconv.FormatInt(o.BlockSize, 10))
		}
	case "xfs":
		line = []string{"mkfs.xfs", "-q", "-f", "-K"}
		if o.BlockSize != 0 {
			line = append(line, "-b", fmt.Sprintf("size=%d", o.BlockSize))
		}
	default:
		return nil, fmt.Errorf("%w: %q", ErrType, o.Type)
	}
	if o.Label != "" {
		line = append(line, "-L", o.Label)
	}
	return exec.CommandContext(ctx, line[0], append(line[1:], file)...), nil
}

// Make makes a file system in a partition that reads as zeros. The host's program writes to a
// sparse file in the folder scratch, which is then copied.
func Make(ctx context.Context, disk io.WriterAt, p gpt.Partition, scratch string, o Options) error {
	f, err := os.CreateTemp(scratch, ".mkfs-*")
	if err != nil {
		return err
	}
	defer f.Close()
	defer os.Remove(f.Name())
	if err := f.Truncate(p.Length); err != nil {
		return err
	}
	command, err := o.command(ctx, f.Name())
	if err != nil {
		return err
	}
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command.Args[0], err, strings.TrimSpace(string(out)))
	}
	return copyData(ctx, io.NewOffsetWriter(disk, p.Offset), f, p.Length)
}

const piece = 1 << 20

// copyData copies what is not zero.
func copyData(ctx context.Context, to io.WriterAt, from *os.File, length int64) error {
	buffer, zeros := make([]byte, piece), make([]byte, piece)
	for at := int64(0); at < length; {
		data, err := unix.Seek(int(from.Fd()), at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil
		}
		if err == nil {
			at = max(at, data/piece*piece) // else the file system does not know holes
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		p := buffer[:min(piece, length-at)]
		if _, err := from.ReadAt(p, at); err != nil {
			return err
		}
		if !bytes.Equal(p, zeros[:len(p)]) {
			if _, err := to.WriteAt(p, at); err != nil {
				return err
			}
		}
		at += int64(len(p))
	}
	return nil
}
