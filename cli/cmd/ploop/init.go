package ploop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/filesystem"
	"pstorage/ploop/gpt"
	"pstorage/ploop/image"
)

// formats are the values of -f.
var formats = map[string]struct{ raw, preallocated bool }{
	"raw": {raw: true}, "ploop1": {}, "expanded": {}, "preallocated": {preallocated: true},
}

// initOptions is what ploop init was told.
type initOptions struct {
	size, format, image string
	version             int
	cluster             int64 // sectors
	plain               bool
	files               filesystem.Options
}

func (c *command) initCommand() *cobra.Command {
	var o initOptions
	cmd := &cobra.Command{
		Use: "init -s SIZE FILE", Short: "Create a disk with a file system",
		Long:    "Create a disk image in FILE with one partition and a file system, and write DiskDescriptor.xml to\nthe same directory.",
		Example: "  ploop init -s 10g -t ext4 /pstorage/ploop0/root.hds",
		Args:    arguments("FILE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.init(cmd.Context(), args[0], o) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.size, "size", "s", "", "disk `SIZE`, in sectors or with a K, M, G or T suffix")
	flags.StringVarP(&o.format, "format", "f", "ploop1", "image `FORMAT`: ploop1 (or expanded), preallocated or raw")
	flags.IntVarP(&o.version, "version", "v", 2, "image format version: 1 or 2")
	flags.StringVarP(&o.files.Type, "fstype", "t", "ext4", "file system type: ext4, ext3, xfs, or none for an unpartitioned disk")
	flags.Int64VarP(&o.cluster, "blocksize", "b", image.DefaultCluster/512, "cluster size in `SECTORS`")
	flags.Int64VarP(&o.files.BlockSize, "fsblocksize", "B", 0, "file system block size in `BYTES`")
	flags.StringVarP(&o.files.Label, "label", "L", "", "`LABEL` of the file system")
	flags.BoolVarP(&o.files.NoLazy, "nolazy", "n", false, "initialize the file system now instead of after the first mount")
	flags.BoolP("sparse", "S", false, "ignored; images can be sparse")
	flags.BoolVarP(&o.plain, "without-partition", "P", false, "create the file system without a partition table")
	flags.StringVarP(&o.image, "type", "T", "ploop", "image type; only ploop is supported")
	return cmd
}

func (o *initOptions) parse() (ploop.Format, error) {
	format, known := formats[o.format]
	size, err := parseSize(o.size)
	switch {
	case o.size == "":
		return ploop.Format{}, usagef("-s SIZE is missing")
	case err != nil:
		return ploop.Format{}, err
	case !known:
		return ploop.Format{}, usagef("invalid format %q: must be ploop1, expanded, preallocated or raw", o.format)
	case o.files.Type != "none" && !slices.Contains(filesystem.Types, o.files.Type):
		return ploop.Format{}, usagef("invalid file system type %q: must be %s or none", o.files.Type, strings.Join(filesystem.Types, ", "))
	case o.image != "ploop":
		return ploop.Format{}, usagef("unsupported image type %q: only ploop images can be created; use qemu-img for other types", o.image)
	case o.version != 1 && o.version != 2:
		return ploop.Format{}, usagef("invalid version %d: must be 1 or 2", o.version)
	case o.cluster <= 0 || o.cluster > image.MaxCluster:
		return ploop.Format{}, usagef("invalid cluster size of %d sectors", o.cluster)
	}
	g := image.Geometry{Version: o.version, Size: size, Cluster: o.cluster * 512}
	return ploop.Format{Geometry: g, Raw: format.raw, Preallocated: format.preallocated}, nil
}

func (c *command) init(ctx context.Context, path string, o initOptions) error {
	format, err := o.parse()
	if err != nil {
		return err
	}
	dir, name := filepath.Split(path)
	folder, err := c.folder(dir)
	if err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeDevice != 0 {
		return usagef("%s is a device; specify a file", path)
	}
	return ploop.Create(folder, descriptor.Name, name, format, func(disk *image.Disk) error {
		return o.makeFileSystem(ctx, disk, scratch(folder))
	})
}

// scratch returns a directory of this host for a sparse file that is as large as the disk.
func scratch(beside ploop.Files) string {
	if dir, local := beside.(ploop.Folder); local {
		return string(dir)
	}
	return "/var/tmp"
}

func (o *initOptions) makeFileSystem(ctx context.Context, disk *image.Disk, scratch string) (err error) {
	if o.files.Type == "none" {
		return nil
	}
	partition := gpt.Partition{Length: disk.Size()}
	if !o.plain {
		if partition, err = gpt.Create(disk); err != nil {
			return coded(exitParameter, err)
		}
	}
	if err := filesystem.Make(ctx, disk, partition, scratch, o.files); err != nil {
		return coded(exitMkfs, fmt.Errorf("cannot create the file system: %w", err))
	}
	return nil
}

func (c *command) restoreCommand() *cobra.Command {
	var format string
	var cluster int64
	cmd := &cobra.Command{
		Use: "restore-descriptor DIR FILE", Short: "Recreate a lost DiskDescriptor.xml",
		Long: "Recreate DIR/DiskDescriptor.xml for the image FILE, which must be in DIR and have no snapshots.",
		Args: arguments("DIR", "FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, known := formats[format]
			if !known || cluster < 0 || cluster > image.MaxCluster/512 {
				return usagef("-f %s -b %d", format, cluster)
			}
			name, err := within(args[0], args[1])
			if err != nil {
				return err
			}
			if f.raw && cluster == 0 {
				if cluster, err = rawCluster(args[1]); err != nil {
					return err
				}
			}
			folder, err := c.folder(args[0])
			if err != nil {
				return err
			}
			return ploop.Restore(folder, descriptor.Name, name, f.raw, cluster*512)
		},
	}
	cmd.Flags().StringVarP(&format, "format", "f", "ploop1", "`FORMAT` of the image: ploop1 or raw")
	cmd.Flags().Int64VarP(&cluster, "blocksize", "b", 0, "cluster size of a raw image in `SECTORS` (default: the largest that fits)")
	return cmd
}

// within returns the path of a file relative to a directory that it is in.
func within(dir, file string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if file, err = filepath.Abs(file); err != nil {
		return "", err
	}
	name, err := filepath.Rel(dir, file)
	if err != nil || !filepath.IsLocal(name) {
		return "", usagef("%s is not in %s", file, dir)
	}
	return name, nil
}

// rawCluster returns the largest usual cluster size, in sectors, that a file's length is a multiple
// of.
func rawCluster(file string) (int64, error) {
	info, err := os.Stat(file)
	if err != nil {
		return 0, err
	}
	for cluster := int64(image.DefaultCluster); cluster >= 32<<10; cluster /= 2 {
		if info.Size()%cluster == 0 {
			return cluster / 512, nil
		}
	}
	return 0, usagef("the size of %s, %d bytes, is not a multiple of 32 KiB", file, info.Size())
}
