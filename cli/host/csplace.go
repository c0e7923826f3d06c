package host

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/internal/smallfile"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/discovery"
)

const (
	// PlaceName is the file in a chunk server's directory that says where it stands, in the lines
	// "sum CHECKSUM", "host WHICH" and "location WHICH". Chunk servers of earlier versions do not have
	// the file, or the checksum.
	PlaceName = "place"
	// AsMachine is the value for "what this machine says at each start". It can be saved and given.
	AsMachine = "auto"
)

// CSPlace says where a chunk server stands: by names, or AsMachine. The location of a server that
// an earlier version has made may be empty: then it does not change, unless the machine says
// something.
type CSPlace struct{ Host, Location string }

// Save stores the place in a chunk server's directory.
func (p CSPlace) Save(dir string) error {
	return replaceFile(filepath.Join(dir, PlaceName), "sum "+smallfile.Checksum(p.lines())+"\n"+string(p.lines()))
}

func (p CSPlace) lines() []byte { return []byte("host " + p.Host + "\nlocation " + p.Location + "\n") }

// parsePlace returns an empty place if the text does not match its checksum.
func parsePlace(text string) (p CSPlace, hasSum bool) {
	values := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), " ")
		values[key] = value
	}
	p = CSPlace{values["host"], values["location"]}
	sum, hasSum := values["sum"]
	if hasSum && sum != smallfile.Checksum(p.lines()) {
		return CSPlace{}, true
	}
	return p, hasSum
}

// loadPlace loads the place of a directory's chunk server. If an earlier version has made the
// server, there is no such file. If the server is registered under this machine's name, it follows
// that name from now on. If it is registered under another name, it keeps that one.
func loadPlace(env *cmdutil.Env, dir string) (p CSPlace, err error) {
	text, err := smallfile.ReadText(filepath.Join(dir, PlaceName), smallfile.DefaultLimit)
	if err == nil {
		p, hasSum := parsePlace(text)
		if !hasSum && p.valid() {
			_ = p.Save(dir) // the file is as usable without a checksum
		}
		return p, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	identity, err := cs.LoadIdentity(dir)
	if err != nil {
		return p, err
	}
	name, err := MachineName(env)
	if err != nil {
		return p, err
	}
	if identity.Host != name {
		if !isNameless(identity.Host) {
			fmt.Fprintf(env.Err, "the chunk server remains in the failure domain of host %s, where it was created, although "+
				"this host is %s; use --host auto to update it\n", identity.Host, name)
		}
		return CSPlace{Host: identity.Host}, nil
	}
	p.Host = AsMachine
	return p, p.Save(dir)
}

// MachineName returns the content of /etc/pstorage/host_id, or else the host's name. Chunk servers
// with the same name are expected to fail together. A host without a name of its own is identified
// by its identity.
func MachineName(env *cmdutil.Env) (string, error) {
	name, err := admin.ValueOrFile("", env.Layout().HostID())
	if err != nil || name != "" {
		return name, err
	}
	if name, err = os.Hostname(); err != nil || !isNameless(name) {
		return name, err
	}
	id, err := discovery.MachineID(env.Layout())
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return name, nil
	}
	return name + " " + id, err
}

// isNameless reports whether a host has a default name, which many hosts share.
func isNameless(name string) bool {
	first, _, _ := strings.Cut(name, ".")
	return first == "" || first == "localhost" || first == "(none)"
}

// set applies the given values.
func (p *CSPlace) set(given CSPlace) (changed bool, err error) {
	if given.Location != "" && given.Location != AsMachine {
		if err := topology.CheckLocation(given.Location); err != nil {
			return false, cmdutil.Coded(cmdutil.ExitUsage, err)
		}
	}
	was := *p
	p.Host, p.Location = cmp.Or(given.Host, p.Host), cmp.Or(given.Location, p.Location)
	return *p != was, nil
}

// valid reports whether the metadata servers would accept the place.
func (p CSPlace) valid() bool {
	return p.Host != "" && (p.Location == "" || p.Location == AsMachine || topology.CheckLocation(p.Location) == nil)
}

// where returns a function that says where the chunk server stands at that moment.
func where(env *cmdutil.Env, p CSPlace) func() (cs.FailureDomain, error) {
	return func() (w cs.FailureDomain, err error) {
		if w.Host = p.Host; p.Host == AsMachine {
			if w.Host, err = MachineName(env); err != nil {
				return w, err
			}
		}
		location := p.Location
		if location == "" || location == AsMachine {
			if location, err = admin.ValueOrFile("", env.Layout().Location()); err != nil {
				return w, err
			}
			if location != "" {
				if err := topology.CheckLocation(location); err != nil {
					return w, cmdutil.Coded(cmdutil.ExitUsage, err)
				}
			}
		}
		if location != "" || p.Location != "" {
			w.Location = &location
		}
		return w, nil
	}
}

// ApplyPlace saves the given values, and returns the function that says where the server stands.
func ApplyPlace(env *cmdutil.Env, dir string, given CSPlace) (func() (cs.FailureDomain, error), error) {
	p, err := loadPlace(env, dir)
	if err != nil {
		return nil, err
	}
	changed, err := p.set(given)
	if err == nil && !p.valid() {
		err = fmt.Errorf("%s is damaged; start the server with --host and --location to rewrite it", filepath.Join(dir, PlaceName))
	}
	if err == nil && changed {
		err = p.Save(dir)
	}
	where := where(env, p)
	if err == nil {
		_, err = where()
	}
	return where, err
}
