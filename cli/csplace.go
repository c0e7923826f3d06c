package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/cs"
	"pstorage/meta/discovery"
	"pstorage/meta/smallfile"
	"pstorage/meta/topology"
)

const (
	// placeName is the file in a chunk server's folder that says where it stands, in the lines "host
	// WHICH" and "location WHICH". Chunk servers of earlier versions do not have it.
	placeName = "place"
	// asMachine is the value for "what this machine says at each start". It can be saved and given.
	asMachine = "auto"
)

// csPlace says where a chunk server stands: by names, or asMachine. The location of a server that
// an earlier version has made may be empty: then it does not change, unless the machine says
// something.
type csPlace struct{ host, location string }

func (p csPlace) save(dir string) error {
	return replaceFile(filepath.Join(dir, placeName), "host "+p.host+"\nlocation "+p.location+"\n")
}

// loadPlace loads the place of a folder's chunk server. If an earlier version has made the server,
// there is no such file. If the server is registered under this machine's name, it follows that
// name from now on. If it is registered under another name, it keeps that one.
func (a *app) loadPlace(dir string) (p csPlace, err error) {
	file, err := os.Open(filepath.Join(dir, placeName))
	if err == nil {
		defer file.Close()
		for lines := bufio.NewScanner(smallfile.NewDecoder(file)); lines.Scan(); {
			key, value, _ := strings.Cut(lines.Text(), " ")
			switch key {
			case "host":
				p.host = value
			case "location":
				p.location = value
			}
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
	name, err := a.machineName()
	if err != nil {
		return p, err
	}
	if identity.Host != name {
		if isNameless(identity.Host) {
			return csPlace{host: identity.Host}, nil
		}
		fmt.Fprintf(a.err, "the chunk server counts at host %s, where it was made, and this machine is %s: --host auto has it count here\n", identity.Host, name)
		return csPlace{host: identity.Host}, nil
	}
	p.host = asMachine
	return p, p.save(dir)
}

// machineName returns the content of /etc/pstorage/host_id, or else the host's name. Chunk servers
// with the same name are expected to fail together. A host without a name of its own is identified
// by its identity.
func (a *app) machineName() (string, error) {
	name, err := placeFrom("", a.layout().HostID())
	if err != nil || name != "" {
		return name, err
	}
	if name, err = os.Hostname(); err != nil || !isNameless(name) {
		return name, err
	}
	id, err := discovery.MachineID(a.layout())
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
func (p *csPlace) set(given csPlace) (changed bool, err error) {
	if given.location != "" && given.location != asMachine {
		if err := topology.CheckLocation(given.location); err != nil {
			return false, coded(exitUsage, err)
		}
	}
	was := *p
	if given.host != "" {
		p.host = given.host
	}
	if given.location != "" {
		p.location = given.location
	}
	return *p != was, nil
}

// where returns a function that says where the chunk server stands at that moment.
func (a *app) where(p csPlace) func() (cs.FailureDomain, error) {
	return func() (w cs.FailureDomain, err error) {
		if w.Host = p.host; p.host == asMachine {
			if w.Host, err = a.machineName(); err != nil {
				return w, err
			}
		}
		location := p.location
		if location == "" || location == asMachine {
			if location, err = placeFrom("", a.layout().Location()); err != nil {
				return w, err
			}
			if location != "" {
				if err := topology.CheckLocation(location); err != nil {
					return w, coded(exitUsage, err)
				}
			}
		}
		if location != "" || p.location != "" {
			w.Location = &location
		}
		return w, nil
	}
}

// applyPlace saves the given values, and returns the function that says where the server stands.
func (a *app) applyPlace(dir string, given csPlace) (func() (cs.FailureDomain, error), error) {
	p, err := a.loadPlace(dir)
	if err != nil {
		return nil, err
	}
	changed, err := p.set(given)
	if err == nil && changed {
		err = p.save(dir)
	}
	where := a.where(p)
	if err == nil {
		_, err = where()
	}
	return where, err
}
