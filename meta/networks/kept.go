package networks

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
)

const (
	// maxKept bounds each list of a host whose addresses keep changing.
	maxKept = 2 * maxPrefixes
	// lockTimeout is how long a daemon waits for another one that stores its choices.
	lockTimeout = 5 * time.Second
)

// kept has the addresses that a host has chosen, the preferred one first. Part of the format.
type kept struct {
	Back  []netip.Addr `json:"back,omitempty"` // also in a cluster without a back network
	Front []netip.Addr `json:"front,omitempty"`
}

// loadKept returns no choices for a file that is missing or damaged, so the host chooses again.
func loadKept(file string) (k kept) {
	data, err := smallfile.Read(file, maxText)
	if err != nil || json.Unmarshal(data, &k) != nil {
		return kept{}
	}
	return k
}

// updateKept changes the file under a lock, because a host's daemons start together.
func updateKept(file string, change func(kept) kept) error {
	before := loadKept(file)
	if after := change(before); file == "" || slices.Equal(after.Back, before.Back) && slices.Equal(after.Front, before.Front) {
		return nil
	}
	if err := replaceKept(file, change); err != nil {
		return fmt.Errorf("cannot store this host's addresses: %w", err)
	}
	return nil
}

func replaceKept(file string, change func(kept) kept) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := lockfile.Await(context.Background(), dir, lockTimeout); err != nil {
		return err
	}
	data, err := json.Marshal(change(loadKept(file)))
	if err != nil {
		return err
	}
	return smallfile.Replace(file, append(data, '\n'), 0o644)
}

// merge appends the addresses that a list lacks. A full list loses its last ones to them.
func merge(list, more []netip.Addr) []netip.Addr {
	more = slices.DeleteFunc(slices.Clone(more), func(ip netip.Addr) bool { return slices.Contains(list, ip) })
	more = more[:min(len(more), maxKept-1)]
	return slices.Concat(list[:min(len(list), maxKept-len(more))], more)
}
