package packaging

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"pstorage/internal/smallfile"
)

// hostIDSize is the number of random bytes in host_id.
const hostIDSize = 4

// Configure gives the host below a root the configuration files that it lacks. They belong to the
// administrator from then on: no package owns them, so none replaces or deletes them.
//
// With identify, a host that was never part of a cluster also gets a random host_id. Any other is
// known by its name, and stays so: its iSCSI targets may be registered under that name.
func Configure(root string, identify bool) error {
	etc := filepath.Join(root, "/etc/pstorage")
	if err := os.MkdirAll(etc, 0o755); err != nil {
		return err
	}
	var errs []error
	if identify && absent(filepath.Join(etc, "clusters")) && absent(filepath.Join(root, "/var/lib/pstorage")) {
		errs = append(errs, create(filepath.Join(etc, "host_id"), newHostID()+"\n"))
	}
	entries, _ := embedded.ReadDir("etc")
	for _, e := range entries {
		errs = append(errs, create(filepath.Join(etc, e.Name()), read("etc/"+e.Name())))
	}
	return errors.Join(errs...)
}

// newHostID returns the host's short name and random digits. Lists and events show it, so people
// have to know the host by it. The digits tell hosts of the same name apart.
func newHostID() string {
	digits := make([]byte, hostIDSize)
	_, _ = rand.Read(digits) // never fails
	name, _ := os.Hostname() // without a name, the digits do
	return cmp.Or(shortName.FindString(name), "host") + "-" + hex.EncodeToString(digits)
}

var shortName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,31}`)

func absent(name string) bool {
	_, err := os.Lstat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// create writes a file unless it exists. A crash leaves no file that is cut short.
func create(name, text string) error {
	if !absent(name) {
		return nil
	}
	return smallfile.Replace(name, []byte(text), 0o644)
}
