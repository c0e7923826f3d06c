package inprocess

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Tamper replaces bytes in a chunk file of server i without its knowledge. If both have the same
// checksum, the replica diverges but stays valid.
func (c *Cluster) Tamper(i int, from, to []byte) error {
	names, err := filepath.Glob(filepath.Join(c.ServerDir(i), "store", "chunks", "*", "*", "*"))
	if err != nil {
		return err
	}
	for _, name := range names {
		content, _ := os.ReadFile(name) // a merge may have removed it
		at := bytes.Index(content, from)
		if at < 0 {
			continue
		}
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(to, int64(at))
		return errors.Join(err, f.Close())
	}
	return fmt.Errorf("chunk server %d does not have the data", i)
}

// ServerID returns the ID of running chunk server i.
func (c *Cluster) ServerID(i int) uint32 { return c.servers[i].ID() }
