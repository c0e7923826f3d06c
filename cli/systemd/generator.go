package systemd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Server is a chunk server of this machine.
type Server struct {
	Dir string // absolute
	// Cluster is set if the server is not of the cluster that daemons.env names.
	Cluster string
}

// longestUnit is systemd's limit on the name of a unit.
const longestUnit = 255

// Generate writes drop-ins to a generator's directory, by which ChunkServers starts the servers,
// and waits for them. A server that cannot have a unit is reported, and keeps no other from
// starting.
func Generate(dir string, servers []Server) error {
	var text strings.Builder
	var units []string
	var errs []error
	text.WriteString("[Unit]\n")
	for _, s := range servers {
		unit := ChunkServer(s.Dir)
		if len(unit)+len(".d") > longestUnit {
			errs = append(errs, fmt.Errorf("%s: the path is too long for the name of a unit", s.Dir))
			continue
		}
		fmt.Fprintf(&text, "Wants=%s\n", unit)
		units = append(units, strings.ReplaceAll(unit, `\`, `\\`))
		if s.Cluster != "" {
			errs = append(errs, setCluster(filepath.Join(dir, unit+".d"), s.Cluster))
		}
	}
	if len(units) > 0 {
		fmt.Fprintf(&text, "[Service]\nExecStart=systemctl start %s\n", strings.Join(units, " "))
		errs = append(errs, writeDropIn(filepath.Join(dir, ChunkServers+".d"), text.String()))
	}
	return errors.Join(errs...)
}

// setCluster gives one unit another cluster. Only a further file can override daemons.env.
func setCluster(dropIns, cluster string) error {
	file := filepath.Join(filepath.Dir(dropIns), "pstorage-"+cluster+".env")
	return errors.Join(
		os.WriteFile(file, []byte("CLUSTER="+cluster+"\n"), 0o644),
		writeDropIn(dropIns, "[Service]\nEnvironmentFile="+file+"\n"))
}

func writeDropIn(dropIns, text string) error {
	if err := os.MkdirAll(dropIns, 0o755); err != nil {
		return err
	}
	const head = "# Made by pstorage-generator from /etc/pstorage/clusters/*/services.list.\n"
	return os.WriteFile(filepath.Join(dropIns, "00-pstorage.conf"), []byte(head+text), 0o644)
}
