// Package proxmox runs the Proxmox VE storage plugin on test hosts against a real cluster. The
// contract test and the acceptance trial share its scenarios. The former calls the plugin through
// stand-ins for the modules of Proxmox VE, and the latter through the real ones.
//
// A host is a set of namespaces with its own targetd. Its devices are nbdfuse files, because the
// tests must run without the kernel's NBD driver. The scripts in files/tools replace systemd.
package proxmox

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"pstorage/itest/harness/cluster"
)

//go:embed files
var files embed.FS

// storage is the ID of the storage that every site has.
const storage = "fast"

// Options describe where a scenario runs.
type Options struct {
	Binary string // pstorage
	Plugin string // the directory that contains the plugin's PVE directory
	Dir    string // an empty directory for the scenario's files
	Source string // the directory with lib/PVE and bin/pvesm of Proxmox VE; empty: use stand-ins
}

// Scenario is a sequence of operations whose results are checked.
type Scenario struct {
	Name  string
	steps func(*site)
	disk  string // the size of a file system for the chunk server; empty: it shares the test's
}

// Available returns an error if this machine cannot run the scenarios.
func Available() error {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		return errors.New("the test hosts require root and /dev/fuse")
	}
	if _, err := exec.LookPath("nbdfuse"); err != nil {
		return err
	}
	if err := exec.Command("perl", "-MJSON", "-e", "use v5.36").Run(); err != nil {
		return fmt.Errorf("the plugin requires Perl 5.36 and its JSON module: %w", err)
	}
	return nil
}

// site is a cluster with two Proxmox VE nodes. Its methods end the scenario at the first failure.
type site struct {
	Options
	ctx     context.Context
	cluster *cluster.Cluster
	a, b    *host
	guests  map[string]guest
	seed    uint64
	mounted bool   // the chunk server has a file system of its own
	doing   string // the context of a failure

	lastGuest int // the ID of the guest whose call was last interrupted
}

// guest is an entry of the guest list of Proxmox VE.
type guest struct {
	Node string `json:"node"`
	Type string `json:"type"`
}

type failure struct{ error }

// Run creates a site, runs the scenario on it, and stops all of its processes.
func (sc Scenario) Run(ctx context.Context, o Options) (err error) {
	s := &site{Options: o, ctx: ctx, guests: map[string]guest{}, lastGuest: 100}
	defer func() {
		err = s.stop()
		if r := recover(); r != nil {
			f, ok := r.(failure)
			if !ok {
				panic(r)
			}
			err = fmt.Errorf("%s: %w", s.doing, f.error)
		}
	}()
	s.start(sc.disk)
	sc.steps(s)
	return nil
}

func (s *site) start(disk string) {
	s.doing = "setup"
	content, err := fs.Sub(files, "files")
	must(err)
	must(os.CopyFS(s.path("files"), content))
	must(os.MkdirAll(s.path("shared", "priv"), 0o755))
	must(os.Symlink("priv", s.path("shared", "local"))) // a writable link means that there is a quorum
	s.writeJSON(".vmlist", map[string]any{"ids": s.guests})
	options := cluster.Options{Servers: 1, Closed: true}
	if disk != "" {
		must(os.Mkdir(s.path("disk"), 0o700))
		must(syscall.Mount("tmpfs", s.path("disk"), "tmpfs", 0, "size="+disk))
		s.mounted, options.CSDirs = true, []string{s.path("disk", "cs")}
	}
	s.cluster, err = cluster.New(s.ctx, s.Binary, s.path("cluster"), options)
	must(err)
	s.pstorage("set-attr", "/", "chunk-size=1M")
	s.a, s.b = s.newHost("a"), s.newHost("b")
	s.a.boot()
	s.b.boot()
	s.addStorage()
}

func (s *site) stop() (err error) {
	for _, h := range []*host{s.a, s.b} {
		if h != nil {
			h.powerOff()
		}
	}
	if s.cluster != nil {
		err = s.cluster.Stop()
	}
	if s.mounted {
		err = errors.Join(err, syscall.Unmount(s.path("disk"), syscall.MNT_DETACH))
	}
	return err
}

func (s *site) addStorage() {
	if s.Source != "" {
		s.a.pvesm("add", "pstorage", storage, "--pstorage-cluster", cluster.Name)
	} else {
		s.writeJSON("storage.json", map[string]any{storage: map[string]string{"pstorage-cluster": cluster.Name}})
		s.a.call("add_storage", storage)
	}
	s.a.shell("test -S /run/nbd.sock") // adding the storage has started targetd
}

// assign moves a guest's configuration to a node.
func (s *site) assign(vmid int, h *host) {
	s.guests[strconv.Itoa(vmid)] = guest{Node: h.name, Type: "qemu"}
	s.writeJSON(".vmlist", map[string]any{"ids": s.guests})
}

func (s *site) path(elements ...string) string {
	return filepath.Join(s.Dir, filepath.Join(elements...))
}

// writeJSON writes a file of the directory that the nodes share.
func (s *site) writeJSON(name string, value any) {
	text, err := json.Marshal(value)
	must(err)
	must(os.WriteFile(s.path("shared", name), text, 0o644))
}

// pstorage runs a command as the cluster's administrator.
func (s *site) pstorage(args ...string) string {
	out, err := s.cluster.Run(s.ctx, args...)
	must(err)
	return out
}

// query runs a command as the cluster's administrator, and decodes its result.
func query[T any](s *site, args ...string) (result T) {
	must(json.Unmarshal([]byte(s.pstorage(append(args, "--json")...)), &result))
	return result
}

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func require(condition bool, format string, args ...any) {
	if !condition {
		must(fmt.Errorf(format, args...))
	}
}

// equal compares two values by their text.
func equal(what string, got, want any) {
	require(fmt.Sprint(got) == fmt.Sprint(want), "%s: got %v, want %v", what, got, want)
}
