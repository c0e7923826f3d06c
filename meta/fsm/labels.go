package fsm

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"pstorage/meta/fsm/fsmpb"
)

// Limits of the labels of one volume or snapshot. Sizes are in bytes.
const (
	MaxLabels     = 64
	MaxLabelKey   = 128
	MaxLabelValue = 256
	MaxLabelBytes = 4096 // of all keys and values together
)

// labelKey cannot end with a hyphen, because the command line uses KEY- to remove a label.
var labelKey = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._/:-]*[A-Za-z0-9])?$`)

// CheckLabelKey checks the key of a label.
func CheckLabelKey(key string) error {
	if len(key) > MaxLabelKey || !labelKey.MatchString(key) {
		return fmt.Errorf("label key %q: must be 1 to %d letters, digits or characters of \"._/:-\", and begin and end with a letter or digit: %w",
			shorten(key), MaxLabelKey, ErrInvalid)
	}
	return nil
}

// CheckLabels checks all labels of a volume or snapshot.
func CheckLabels(labels map[string]string) error {
	if len(labels) > MaxLabels {
		return fmt.Errorf("there would be %d labels, and the maximum is %d: %w", len(labels), MaxLabels, ErrInvalid)
	}
	total := 0
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if err := CheckLabelKey(key); err != nil {
			return err
		}
		value := labels[key]
		if len(value) > MaxLabelValue || !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
			return fmt.Errorf("label %s: the value must be at most %d bytes of UTF-8 text without control characters: %w", key, MaxLabelValue, ErrInvalid)
		}
		total += len(key) + len(value)
	}
	if total > MaxLabelBytes {
		return fmt.Errorf("the labels would take %d bytes, and the maximum is %d: %w", total, MaxLabelBytes, ErrInvalid)
	}
	return nil
}

// LabelsDigest returns a digest of labels, or 0 if there are none. Part of the format.
func LabelsDigest(labels map[string]string) uint64 {
	if len(labels) == 0 {
		return 0
	}
	digest := fnv.New64a()
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		digest.Write([]byte(key + "\x00" + labels[key] + "\x00"))
	}
	return digest.Sum64()
}

// setLabels changes the labels of a snapshot or a volume, and returns that.
func (tx *txn) setLabels(c *fsmpb.SetLabels) (any, error) {
	if len(c.Snapshot) > 0 {
		s, err := tx.liveSnapshot(c.Snapshot)
		if err != nil {
			return nil, err
		}
		if s.Labels, err = relabel(s.Labels, c); err != nil {
			return nil, err
		}
		tx.putSnapshot(s)
		return s, nil
	}
	id, n, err := tx.find(c.Path)
	if err != nil {
		return nil, err
	}
	if n.Directory || n.Link != "" {
		return nil, fmt.Errorf("%s: only volumes and snapshots can have labels: %w", c.Path, ErrInvalid)
	}
	if n.Labels, err = relabel(n.Labels, c); err != nil {
		return nil, err
	}
	tx.putNode(id, n)
	return tx.file(id, n), nil
}

// relabel returns a changed copy of labels. Removing a label that does not exist is no error.
func relabel(old map[string]string, c *fsmpb.SetLabels) (map[string]string, error) {
	labels := map[string]string{}
	maps.Copy(labels, old)
	maps.Copy(labels, c.Set)
	for _, key := range c.Remove {
		if _, both := c.Set[key]; both {
			return nil, fmt.Errorf("label %q cannot be both set and removed: %w", shorten(key), ErrInvalid)
		}
		delete(labels, key)
	}
	return labels, CheckLabels(labels)
}

// Selector selects the objects that meet all of its requirements. The empty one selects all.
type Selector []Requirement

// Requirement is met by an object that has a label with the key, and with the value unless that is
// nil.
type Requirement struct {
	Key   string
	Value *string
}

// Matches reports whether an object with these labels is selected.
func (s Selector) Matches(labels map[string]string) bool {
	for _, r := range s {
		if value, has := labels[r.Key]; !has || r.Value != nil && value != *r.Value {
			return false
		}
	}
	return true
}

// prefilter returns a test that every encoded record passes whose labels match. It spares a search
// the decoding of most other records, which would take ten times as long.
func (s Selector) prefilter() func(record []byte) bool {
	const keyField, valueField = 1, 2 // of an entry of any map
	var entries [][]byte
	for _, r := range s {
		entry := protowire.AppendString(protowire.AppendTag(nil, keyField, protowire.BytesType), r.Key)
		if r.Value != nil {
			entry = protowire.AppendString(protowire.AppendTag(entry, valueField, protowire.BytesType), *r.Value)
		}
		entries = append(entries, entry)
	}
	return func(record []byte) bool {
		return !slices.ContainsFunc(entries, func(entry []byte) bool { return !bytes.Contains(record, entry) })
	}
}
