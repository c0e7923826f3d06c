package daemon

import (
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/internal/smallfile"
	"pstorage/meta/metapb"
)

const (
	// clientsFile lists a daemon's last client IDs, one per line, since each boot brings a new one.
	clientsFile = "client-ids"
	maxClients  = 8
)

// predecessors returns the clients of the daemon's earlier processes, and records the present one.
// Errors are ignored: a client that is missing only makes the cluster wait longer for it.
func predecessors(dir string, self blockstore.Identity, host string) (ended []*metapb.Client) {
	path, own := filepath.Join(dir, clientsFile), uuid.UUID(self.ID).String()
	text, _ := smallfile.Read(path, smallfile.DefaultLimit)
	ids := strings.Fields(string(text))
	if !slices.Contains(ids, own) {
		ids = append(ids[max(0, len(ids)+1-maxClients):], own)
		_ = smallfile.Replace(path, []byte(strings.Join(ids, "\n")+"\n"), 0o644)
	}
	for _, name := range ids {
		last := uint64(math.MaxUint64)
		if name == own {
			last = self.Incarnation - 1
		}
		if id, err := uuid.Parse(name); err == nil {
			ended = append(ended, &metapb.Client{Id: id[:], Incarnation: last, Host: host})
		}
	}
	return ended
}
