//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/itest/harness/cluster"
)

// The destination of a live migration first reads a disk that the source holds. It has no lease
// yet, and must still learn that chunk servers require certificates.
func TestANewMountOfAClosedClusterReadsAFileThatIsHeld(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Closed: true})
	source := newMountHost(t, c)
	source.wants("seq 100000 >disk && sync disk", "")
	held, err := os.OpenFile(source.ns.Path(filepath.Join(source.dir, "disk")), os.O_RDWR, 0)
	must(t, err)
	defer held.Close()
	newMountHost(t, c).wants("seq 100000 | cmp - disk", "")
}
