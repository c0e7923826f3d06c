package drive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pstorage/internal/smallfile"
)

var fstabEscapes = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)

// FstabField returns a path as a field of /etc/fstab.
func FstabField(path string) string { return fstabEscapes.Replace(path) }

// FstabLine returns the line of /etc/fstab that mounts a prepared volume at a folder.
func FstabLine(v Volume, dir string) string {
	pass := 2
	if v.Type == "xfs" {
		pass = 0 // it has no check at boot
	}
	return fmt.Sprintf("UUID=%s %s %s %s 0 %d", v.UUID, FstabField(dir), v.Type, mountOptions, pass)
}

// Fstab is the path of a table of file systems (fstab(5)).
type Fstab string

// lines returns the lines of the table, which need not exist.
func (f Fstab) lines() ([]string, error) {
	text, err := smallfile.Read(string(f), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(text) == 0 {
		return nil, nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n"), err
}

// entry returns the first two fields of a line; empty ones if it is no entry.
func entry(line string) (source, dir string) {
	fields := strings.Fields(line)
	if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
		return "", ""
	}
	return fields[0], filepath.Clean(fields[1])
}

// Reference is a line of a table that names a disk.
type Reference struct{ File, Line string }

// Naming returns the lines that use the disk or something on it, in this table and in the
// crypttab(5) beside it.
func (f Fstab) Naming(d Disk, c Content) (found []Reference, err error) {
	names := namesOf(d, c)
	for _, table := range []struct {
		file   Fstab
		device int // its field
	}{{f, 0}, {Fstab(filepath.Join(filepath.Dir(string(f)), "crypttab")), 1}} {
		lines, err := table.file.lines()
		if err != nil {
			return nil, err
		}
		for _, line := range lines {
			if slices.ContainsFunc(devicesIn(line, table.device), names.has) {
				found = append(found, Reference{string(table.file), line})
			}
		}
	}
	return found, nil
}

// devicesIn returns the device of a line, and those that its options add to the file system.
func devicesIn(line string, field int) []string {
	fields := append(strings.Fields(line), "", "", "", "")
	if strings.HasPrefix(fields[0], "#") {
		return nil
	}
	devices := []string{fields[field]}
	for option := range strings.SplitSeq(fields[3], ",") {
		if name, value, _ := strings.Cut(option, "="); slices.Contains([]string{"logdev", "rtdev", "journal_path", "device", "header"}, name) {
			devices = append(devices, value)
		}
	}
	return devices
}

// deviceNames has the device files and the tags of a disk. UUIDs are in lower case.
type deviceNames map[string]bool

func namesOf(d Disk, c Content) deviceNames {
	names := deviceNames{}
	for _, dir := range d.devices() {
		names[node(filepath.Base(dir))] = true
	}
	for _, v := range c.Volumes {
		names["UUID="+strings.ToLower(v.UUID)], names["PARTUUID="+strings.ToLower(v.PartUUID)] = true, true
		names["LABEL="+v.Label], names["PARTLABEL="+v.Name] = true, true
	}
	return names
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7]{2}`)

// has reports whether a device field means the disk. The links below /dev/disk count as tags too,
// because they exist only with udev.
func (names deviceNames) has(field string) bool {
	field = octalEscape.ReplaceAllStringFunc(field, unescape)
	tag, value, _ := strings.Cut(field, "=")
	value = strings.Trim(value, `"'`)
	if link, found := strings.CutPrefix(field, "/dev/disk/by-"); found {
		tag, value, _ = strings.Cut(link, "/")
		tag, value = strings.ToUpper(tag), unescape(value)
	}
	switch tag {
	case "UUID", "PARTUUID":
		value = strings.ToLower(value)
	case "ID":
		field = "/dev/disk/by-id/" + value
	}
	if value != "" && names[tag+"="+value] {
		return true
	}
	path, _ := filepath.EvalSymlinks(field) // empty if there is no such device
	return filepath.IsAbs(field) && names[path]
}

// Added reports whether the table has a line for a directory that Add has written.
func (f Fstab) Added(dir string) bool {
	lines, _ := f.Mounting(dir) // then it has none
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, mountOptions) })
}

// Add adds the line for a volume, and turns earlier ones for the same folder into comments, such as
// that of a disk that was replaced. It returns those. After a crash the table is the old or the new
// one.
func (f Fstab) Add(v Volume, dir string) (replaced []string, err error) {
	return f.retire(dir, FstabLine(v, dir))
}

// Remove turns the lines for a directory into comments.
func (f Fstab) Remove(dir string) error {
	_, err := f.retire(dir)
	return err
}

// Mounting returns the lines that mount something at a directory.
func (f Fstab) Mounting(dir string) ([]string, error) {
	lines, err := f.lines()
	return slices.DeleteFunc(lines, func(line string) bool { _, at := entry(line); return at != FstabField(dir) }), err
}

// retire turns the lines for a directory into comments, and appends others.
func (f Fstab) retire(dir string, added ...string) (replaced []string, err error) {
	lines, err := f.lines()
	if err != nil {
		return nil, err
	}
	for i, line := range lines {
		if _, at := entry(line); at == FstabField(dir) {
			replaced, lines[i] = append(replaced, line), "# "+line
		}
	}
	if len(replaced)+len(added) == 0 {
		return nil, nil
	}
	return replaced, f.replace(strings.Join(append(lines, added...), "\n") + "\n")
}

func (f Fstab) replace(text string) error {
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o755); err != nil {
		return err
	}
	return smallfile.Rewrite(string(f), []byte(text), 0o644) // keeps the mode: it may have passwords
}
