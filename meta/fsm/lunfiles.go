package fsm

import (
	"fmt"
	"html"
	"iter"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"pstorage/meta/fsm/fsmpb"
)

// The files of a LUN are its volume and, if it shows a ploop disk, the disk's descriptor and
// images. The leader makes these checks, since the ploop command must be able to change the same
// files, and the log does not say who is asking.

// imageElement matches the name of an image in a descriptor.
var imageElement = regexp.MustCompile(`<File>([^<]*)</File>`)

// LUNFiles selects the files of some LUNs, which need not have been added yet.
type LUNFiles struct {
	Volumes []uint64
	Disks   []string // as Node.Disk
}

// LUNFilesOf returns the files of all LUNs of a target.
func (v *View) LUNFilesOf(t *fsmpb.Target) (files LUNFiles) {
	for _, l := range t.Luns {
		files.Volumes = append(files.Volumes, l.File)
		if disk := v.node(l.File).GetDisk(); disk != "" {
			files.Disks = append(files.Disks, disk)
		}
	}
	return files
}

// IsLUNFile reports whether a regular file is one of the selected files.
func (v *View) IsLUNFile(files LUNFiles, f *File) bool {
	return slices.Contains(files.Volumes, f.ID) || slices.ContainsFunc(files.Disks, func(disk string) bool { return v.diskUses(disk, f) })
}

// HasLUNFileUpTo reports whether one of the selected files may have at most the given number. The
// directory of a ploop disk stands for its files, since the descriptor is often replaced.
func (v *View) HasLUNFileUpTo(files LUNFiles, last uint64) bool {
	old := func(id uint64) bool { return id <= last }
	return slices.ContainsFunc(files.Volumes, old) || slices.ContainsFunc(files.Disks, func(disk string) bool {
		descriptor, _, _ := strings.Cut(disk, "@")
		directory, _, err := v.find(path.Dir(descriptor))
		return err == nil && old(directory)
	})
}

// CheckLUNStopped fails if a started target serves the file.
func (v *View) CheckLUNStopped(f *File) error {
	for t := range v.targetsUsing(f) {
		if t.Enabled && t.Host != "" {
			return fmt.Errorf("%s: %w by target %s; stop the target first", f.Path, ErrInUse, t.Name)
		}
	}
	return nil
}

// CheckNotLUNDisk fails if a LUN finds its ploop disk through the name of the file or directory.
func (v *View) CheckNotLUNDisk(f *File) error {
	if f.Node.Target != "" { // the commands refuse that themselves
		return nil
	}
	for t := range v.targetsUsing(f) {
		return fmt.Errorf("%s: %w as a ploop disk by a LUN of target %s; remove the LUN first", f.Path, ErrInUse, t.Name)
	}
	return nil
}

// targetsUsing yields the targets that have a file among those of their LUNs, or a ploop disk below
// a directory.
func (v *View) targetsUsing(f *File) iter.Seq[*fsmpb.Target] {
	return func(yield func(*fsmpb.Target) bool) {
		if f.Node.Target != "" {
			yield(v.target(f.Node.Target))
			return
		}
		if !f.Node.Directory && !v.besideDescriptor(f.Node) { // the usual case reads no targets
			return
		}
		uses := func(l *fsmpb.Lun) bool { return v.diskUses(v.node(l.File).GetDisk(), f) }
		for _, t := range v.targetList() {
			if slices.ContainsFunc(t.Luns, uses) && !yield(t) {
				return
			}
		}
	}
}

// besideDescriptor reports whether one of the directories above a node has a descriptor.
func (v *View) besideDescriptor(n *fsmpb.Node) bool {
	for ; n != nil && n.Parent != Root; n = v.node(n.Parent) {
		if v.names.Get(nameKeyOf(n.Parent, descriptorName)) != nil {
			return true
		}
	}
	return false
}

// diskUses reports whether a file belongs to a disk (Node.Disk), or a directory is above it. If the
// descriptor cannot be read here, every file in the disk's directory belongs to it.
func (v *View) diskUses(disk string, f *File) bool {
	descriptor, _, _ := strings.Cut(disk, "@")
	switch {
	case disk == "":
		return false
	case strings.HasPrefix(descriptor+"/", f.Path+"/"):
		return true
	case f.Node.Directory || !strings.HasPrefix(f.Path, path.Dir(descriptor)+"/"):
		return false
	}
	id, _, err := v.find(descriptor)
	if err != nil {
		return false
	}
	content := v.Content(id)
	images := imageElement.FindAllSubmatch(content, -1)
	return len(images) == 0 || !utf8.Valid(content) || slices.ContainsFunc(images, func(match [][]byte) bool {
		return path.Base(html.UnescapeString(strings.TrimSpace(string(match[1])))) == f.Node.Name
	})
}
