package drive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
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

// Naming returns the lines that mount the disk, or something that is on it.
func (f Fstab) Naming(d Disk, c Content) (found []string, err error) {
	names := map[string]bool{d.Path(): true}
	for _, dir := range d.devices() {
		names[node(filepath.Base(dir))] = true
	}
	for _, v := range c.Volumes {
		names["UUID="+v.UUID], names["LABEL="+v.Label] = true, true
	}
	lines, err := f.lines()
	for _, line := range lines {
		source, _ := entry(line)
		if filepath.IsAbs(source) {
			source, _ = filepath.EvalSymlinks(source) // empty if there is no such device
		}
		if names[strings.ReplaceAll(source, `"`, "")] {
			found = append(found, line)
		}
	}
	return found, err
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
