package attach

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// linkPaths returns the links that lead to a volume's disk: one with the folders of the volume's
// name, and one without folders. Some names can only have the latter.
func (h *Host) linkPaths(volume string) []string {
	plain := filepath.Join(h.Links, url.PathEscape(volume))
	if !filepath.IsLocal(volume) || filepath.Clean(volume) != volume || filepath.Join(h.Links, volume) == plain {
		return []string{plain}
	}
	return []string{filepath.Join(h.Links, volume), plain}
}

// partitionMark separates the name of a disk from the number of its partition, as in the links that
// udev makes.
const partitionMark = "-part"

// makeLinks makes the links that are named after the volume and its partitions.
func (h *Host) makeLinks(r Record) error {
	paths := h.linkPaths(r.Volume)
	for i, path := range paths {
		if err := relink(path, r.Device); err != nil && i == len(paths)-1 {
			return err // the other link may be in the way of another volume's
		}
	}
	_, err := h.linkPartitions(r, nil)
	return err
}

// linkPartitions updates the links of the partitions, and returns their numbers. linked is the last
// result, if any. It saves the search for obsolete links among those of all other devices.
func (h *Host) linkPartitions(r Record, linked map[string]bool) (map[string]bool, error) {
	found, err := h.partitions(r.Index)
	if err != nil {
		return nil, err
	}
	var all []error
	for _, path := range h.linkPaths(r.Volume) {
		if to, err := os.Readlink(path); err != nil || to != r.Device {
			continue
		}
		if linked == nil || !maps.Equal(linked, found) {
			all = append(all, h.unlinkPartitions(path, found))
		}
		for number := range found {
			link, device := path+partitionMark+number, r.Device+"p"+number
			if to, err := os.Readlink(link); err == nil && to == device || err == nil && !strings.HasPrefix(to, r.Device+"p") {
				continue // the latter belongs to a volume with that name
			}
			all = append(all, relink(link, device))
		}
	}
	if err := errors.Join(all...); err != nil {
		return nil, err
	}
	return found, nil
}

// partitions returns the numbers of a device's partitions.
func (h *Host) partitions(index uint32) (map[string]bool, error) {
	name := deviceName(index)
	folders, err := filepath.Glob(filepath.Join(h.Sysfs, name, name+"p*"))
	all := make(map[string]bool, len(folders))
	for _, folder := range folders {
		all[strings.TrimPrefix(filepath.Base(folder), name+"p")] = true
	}
	return all, err
}

// unlink removes the volume's links, and folders that they leave empty.
func (h *Host) unlink(volume string) error {
	var all []error
	for _, path := range h.linkPaths(volume) {
		all = append(all, h.unlinkPartitions(path, nil), remove(path))
		for folder := filepath.Dir(path); folder != h.Links && os.Remove(folder) == nil; folder = filepath.Dir(folder) {
		}
	}
	return errors.Join(all...)
}

// unlinkPartitions removes the links of a disk's partitions, but for some numbers.
func (h *Host) unlinkPartitions(disk string, but map[string]bool) error {
	device, err := os.Readlink(disk)
	if err != nil {
		return nil
	}
	entries, err := os.ReadDir(filepath.Dir(disk))
	if err != nil {
		return err
	}
	var all []error
	for _, e := range entries {
		number, is := strings.CutPrefix(e.Name(), filepath.Base(disk)+partitionMark)
		if !is || but[number] {
			continue
		}
		path := filepath.Join(filepath.Dir(disk), e.Name())
		if to, err := os.Readlink(path); err == nil && to == device+"p"+number {
			all = append(all, remove(path))
		}
	}
	return errors.Join(all...)
}

func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// relink makes a link, in the place of an existing one.
func relink(path, to string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSymlink == 0 {
		return fmt.Errorf("%s: %w", path, fs.ErrExist)
	}
	if err := remove(path); err != nil {
		return err
	}
	return os.Symlink(to, path)
}
