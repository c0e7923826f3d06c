package image

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// Tool is the program that reads and writes image files.
const Tool = "qemu-img"

// Errors that a caller may treat differently.
var (
	ErrNoTool  = errors.New(Tool + " is required for image formats other than raw, but is not installed")
	ErrParent  = errors.New("the image is a differencing image whose parent cannot be read; merge the two first")
	ErrInUse   = errors.New("the image is in use by a virtual machine or another process")
	ErrDamaged = errors.New("the image is corrupt")
)

// run runs the tool and returns its output. The tool gets files as its descriptors from 3 on.
func run(ctx context.Context, files []*os.File, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, Tool, args...)
	var errs bytes.Buffer
	cmd.Stderr, cmd.ExtraFiles = &errs, files
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, ErrNoTool
	}
	if strings.Contains(errs.String(), "Is another process using the image") {
		return nil, ErrInUse
	}
	if err != nil {
		return out, fmt.Errorf("%s %s: %w: %s", Tool, args[0], err, strings.TrimSpace(errs.String()))
	}
	return out, nil
}

// info is the tool's description of an image.
type info struct {
	File   string `json:"filename"`
	Format string `json:"format"`
	Size   int64  `json:"virtual-size"`
	Dirty  bool   `json:"dirty-flag"`

	Backing  string `json:"backing-filename"`
	Specific struct {
		Data struct {
			Extents  []info `json:"extents"`
			DataFile string `json:"data-file"`
		} `json:"data"`
	} `json:"format-specific"`
}

// Inspect checks that an image is complete, with the images on which it is based. It returns the
// size of its disk, and the files that it refers to.
func Inspect(ctx context.Context, file string, f Format) (size int64, names []string, err error) {
	if file, err = filepath.Abs(file); err != nil { // the tool does not take a path with a colon, or a dash in front, for a file
		return 0, nil, err
	}
	if err := checkFileComplete(ctx, file, f.Name); err != nil {
		return 0, nil, err
	}
	known, staged, err := stage(file, f)
	if err != nil {
		return 0, nil, err
	}
	defer staged.remove()
	out, err := run(ctx, nil, "info", "--backing-chain", "--output=json", "-f", f.Tool, staged.file)
	if d, isVMDK := known[file]; isVMDK && !d.apart && len(d.extents) == 0 && errors.As(err, new(*exec.ExitError)) {
		return 0, nil, fmt.Errorf("%s: %w", file, errExtent)
	} else if err != nil {
		return 0, nil, err
	}
	var chain []info
	if err := json.Unmarshal(out, &chain); err != nil || len(chain) == 0 {
		return 0, nil, fmt.Errorf("%s: %s info: %q (%v)", file, Tool, out, err)
	}
	if chain[0].Size <= 0 {
		return 0, nil, fmt.Errorf("%s is empty", file)
	}
	for i, one := range chain {
		one.File = staged.original(one.File)
		if i > 0 {
			names = append(names, one.File)
		}
		if err := one.check(ctx, known, i > 0); err != nil {
			return 0, names, err
		}
	}
	return chain[0].Size, names, nil
}

// check checks one image of a chain.
func (i info) check(ctx context.Context, known descriptors, named bool) error {
	format, err := Named(i.Format)
	if err != nil {
		return nil // the format is unknown here, but the tool may read it
	}
	if _, err := os.Stat(i.File); err == nil { // otherwise the image is on the network
		if named {
			err = checkFileComplete(ctx, i.File, format.Name)
		}
		if err = cmp.Or(err, checkFileSize(i.File, format.Name, i.Size), i.checkParts(format, known)); err != nil {
			return err
		}
	}
	if format.Name != "qcow2" || i.Dirty { // if the reference counts are updated lazily they are wrong, but nothing else is
		return nil
	}
	if err := consistent(ctx, nil, i.File); err != nil {
		return fmt.Errorf("%s: %w", i.File, err)
	}
	return nil
}

// checkParts checks the further files that hold the data of one image.
func (i info) checkParts(format Format, known descriptors) error {
	if name := i.Specific.Data.DataFile; name != "" {
		return extent{kind: "FLAT", sectors: uint64(i.Size) / sector}.checkComplete(name)
	}
	if format.Name != "vmdk" {
		return nil
	}
	d, err := known.load(i.File, 0)
	if err != nil {
		return err
	}
	return d.checkReadAs(i)
}

// checkFileComplete is CheckComplete for a file name.
func checkFileComplete(ctx context.Context, name, format string) error {
	c, f, err := openImageFile(name)
	if err != nil {
		return err
	}
	defer f.Close()
	size := int64(c.size)
	kind, err := Identify(f, size)
	switch {
	case err != nil:
		return err
	case kind.Parent && kind.Format == format:
		return fmt.Errorf("%s: %w", name, ErrParent)
	}
	if err := CheckComplete(contextReader{f, ctx}, size, format); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// contextReader is a file that can no longer be read once its context has ended. The tables of a
// large image are large.
type contextReader struct {
	io.ReaderAt
	ctx context.Context
}

// ReadAt implements io.ReaderAt.
func (s contextReader) ReadAt(b []byte, at int64) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	return s.ReaderAt.ReadAt(b, at)
}

// checkFailed is the exit code of the tool's check for an image with contradictory tables.
const checkFailed = 2

// consistent has the tool check that the tables of a qcow2 image do not contradict each other.
func consistent(ctx context.Context, files []*os.File, file string) error {
	out, err := run(ctx, files, "check", "-f", "qcow2", file)
	if ended, ok := errors.AsType[*exec.ExitError](err); ok && ended.ExitCode() == checkFailed {
		found, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
		return fmt.Errorf("%w: %s (try to repair it with %q)", ErrDamaged, found, Tool+" check -r all")
	}
	return nil // unused clusters do no harm, and an error that prevents the check prevents reading too
}

// overDescriptor tells the tool how to reach the disk: over NBD, as the export Export, on the first
// descriptor after the usual three.
const overDescriptor = "driver=raw,file.driver=nbd,file.export=" + Export + ",file.server.type=fd,file.server.str=3"

// Export is the name under which Read and Write expect the disk.
const Export = "volume"

// Read copies an image to the disk that is served on the connection. The disk must hold zeros.
func Read(ctx context.Context, file string, f Format, disk *os.File) error {
	file, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	_, staged, err := stage(file, f)
	if err != nil {
		return err
	}
	defer staged.remove()
	return read(ctx, []*os.File{disk}, staged.file, f)
}

func read(ctx context.Context, files []*os.File, name string, f Format) error {
	_, err := run(ctx, files, "convert", "-n", "--target-is-zero", "-f", f.Tool, "--target-image-opts", name, overDescriptor)
	return err
}

// Write copies the disk that is served on the connection to an image. name is the final name of the
// file, which has another one until it is complete.
func Write(ctx context.Context, disk *os.File, file, name string, f Format) error {
	file, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	args := []string{"convert", "--image-opts", "-O", f.Tool}
	if f.options != "" {
		args = append(args, "-o", f.options)
	}
	if _, err := run(ctx, []*os.File{disk}, append(args, overDescriptor, file)...); err != nil || f.Name != "vmdk" {
		return err
	}
	return renameExtent(file, filepath.Base(name))
}
