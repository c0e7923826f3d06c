package attach

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pstorage/internal/smallfile"
)

// errUnrecorded means that neither copy of a record could be written.
var errUnrecorded = errors.New("cannot record the connections of the device; free space or fix the file system")

// sparePath is the second copy of a record, for a later supervisor. It is beside the device
// nodes, so it does not share the fate of /run.
func (h *Host) sparePath(volume string) string {
	return filepath.Join(h.Dev, ".pstorage", filepath.Base(h.recordPath(volume)))
}

// remember writes both copies of a device's record. It fails if the main copy is outdated, and with
// errUnrecorded if both are.
func (h *Host) remember(r Record) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	spare := h.sparePath(r.Volume)
	_ = os.Mkdir(filepath.Dir(spare), 0o755) // writeRecord reports a missing directory
	spareErr := writeRecord(spare, text)
	if err = writeRecord(h.recordPath(r.Volume), text); err != nil && spareErr != nil {
		return fmt.Errorf("%w: %w; %w", errUnrecorded, err, spareErr)
	}
	return err
}

// readRecord returns the zero Record if the file is missing or invalid.
func (k *supervisor) readRecord(path string) (r Record) {
	text, err := smallfile.Read(path, smallfile.DefaultLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.log.Warn("cannot read the record of the device", "error", err)
	}
	if json.Unmarshal(text, &r) != nil {
		return Record{}
	}
	return r
}

func writeRecord(path string, text []byte) error {
	err := smallfile.Replace(path, append(text, '\n'), 0o644)
	if err != nil && overwrite(path, text) == nil {
		return nil
	}
	return err
}

// recordPage is the space that even the shortest file takes.
const recordPage = 4096

// overwrite changes a record in place, which needs no free space. One write within a page is
// complete or has no effect, even if the process is killed.
func overwrite(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && max(int(info.Size()), len(text)) > recordPage {
		err = errors.ErrUnsupported
	}
	if err == nil {
		_, err = f.Write(append(text, bytes.Repeat([]byte{'\n'}, max(0, int(info.Size())-len(text)))...))
	}
	return errors.Join(err, f.Close())
}

// saveOrDefer is save for a device that exists, whose requests must not wait for /run. After a
// failure, keep repeats it. It reports an error only if no copy names the device's connections.
func (k *supervisor) saveOrDefer() error {
	err := k.save()
	if errors.Is(err, fs.ErrNotExist) { // the directory was removed or hidden, and the lock with it
		if lock, lockErr := k.lock(k.want.Volume); lockErr == nil {
			k.held.Close()
			k.held, err = lock, k.save()
		}
	}
	if err != nil && !k.unsaved {
		k.log.Warn("cannot update the record of the device; retrying in the background", "error", err)
	}
	if k.unsaved = err != nil; errors.Is(err, errUnrecorded) {
		return err
	}
	return nil
}
