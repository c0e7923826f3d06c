package exports

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"pstorage/internal/smallfile"
)

const recordsVersion = 1

// record is the saved form of an export.
type record struct {
	Name     string `json:"name"`
	Volume   Ref    `json:"volume"`
	ReadOnly bool   `json:"read_only"`
	Owner    int    `json:"owner"`

	MemorySlots bool `json:"memory_slots,omitempty"` // not in the checksum, which older versions verify
}

// recordsFile is the content of the file.
type recordsFile struct {
	Version int      `json:"version"`
	Exports []record `json:"exports"`
	Sum     uint32   `json:"sum,omitempty"` // older versions write none
}

// sumOf is the checksum of records. Part of the format.
func sumOf(records []record) uint32 {
	h := crc32.NewIEEE()
	for _, r := range records {
		fmt.Fprintln(h, r.Name, r.Volume.Name, r.Volume.UUID, r.Volume.ID, r.Volume.Snapshot, r.ReadOnly, r.Owner)
	}
	return h.Sum32()
}

func loadRecords(path string) ([]record, error) {
	data, err := smallfile.Read(path, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	records, err := decodeRecords(data)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w; restore the file, or remove it and export the volumes again", path, err)
	}
	return records, nil
}

func decodeRecords(data []byte) ([]record, error) {
	var f recordsFile
	if err := json.Unmarshal(data, &f); err != nil {
		return nil, err
	}
	if f.Version != recordsVersion {
		return nil, fmt.Errorf("format version %d is not supported", f.Version)
	}
	if f.Sum != 0 && f.Sum != sumOf(f.Exports) {
		return nil, errors.New("checksum mismatch")
	}
	seen := map[string]bool{}
	for _, r := range f.Exports {
		if !validName.MatchString(r.Name) || seen[r.Name] {
			return nil, fmt.Errorf("the name %q is invalid or repeated", r.Name)
		}
		seen[r.Name] = true
	}
	return f.Exports, nil
}

func saveRecords(path string, records []record) error {
	data, err := json.MarshalIndent(recordsFile{recordsVersion, records, sumOf(records)}, "", "  ")
	if err == nil {
		err = smallfile.Replace(path, append(data, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("cannot save the exports: %w", err)
	}
	return nil
}
