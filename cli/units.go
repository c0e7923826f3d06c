package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/packaging"
	"pstorage/cli/systemd"
	"pstorage/cs/hotplug"
	"pstorage/meta/discovery"
	"pstorage/meta/smallfile"
	"pstorage/meta/trust"
)

// reloadTime limits how long a command waits for systemd.
const reloadTime = 30 * time.Second

// settingsFile returns the path of daemons.env.
func (a *app) settingsFile() string {
	return filepath.Join(filepath.Dir(a.layout().HostID()), "daemons.env")
}

// settings reads daemons.env. If there is none, it returns the one that a new host gets.
func (a *app) settings() (systemd.Settings, error) {
	text, err := smallfile.ReadText(a.settingsFile(), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return systemd.Settings(packaging.Settings()), nil
	}
	return systemd.Settings(text), err
}

// configureUnits has the units start their daemons for this command's cluster, and reports whether
// they do. It leaves the cluster that the administrator has chosen, or that the host is part of.
// insecure names the variable whose daemon needs --insecure-network, or is empty.
func (a *app) configureUnits(insecure string) (ours bool, err error) {
	before, err := a.settings()
	if err != nil {
		return false, err
	}
	named, after := before.Get("CLUSTER"), before
	unused := named == systemd.Settings(packaging.Settings()).Get("CLUSTER") && !isFolder(discovery.Paths(a.prefix(), named).Etc)
	switch {
	case named == a.cluster:
	case named == "" || unused:
		after = after.Set("CLUSTER", a.cluster)
	default:
		return false, nil
	}
	if insecure != "" {
		after = after.Add(insecure, "--insecure-network")
	}
	return true, a.saveSettings(before, after)
}

// saveSettings writes daemons.env if it is missing or has changed. The file keeps its permissions,
// and a link to it stays a link.
func (a *app) saveSettings(before, after systemd.Settings) error {
	if _, err := os.Stat(a.settingsFile()); err == nil && before == after {
		return nil
	}
	return replaceFile(a.settingsFile(), string(after))
}

// howToStart prepares the units for a new server, which listens at an address, and returns the
// command that starts it. The server exists already, so failures are only warnings.
func (a *app) howToStart(ctx context.Context, s service, address string) string {
	unit, line, options := systemd.ChunkServers, a.startLine(s.Kind+"d", s.Dir, address), "CSD_ARGS"
	if s.Kind == "mds" {
		unit, options = systemd.MetadataServer, "MDSD_ARGS"
	}
	if !strings.HasSuffix(line, " --insecure-network") {
		options = ""
	}
	ours, err := a.configureUnits(options)
	managed := err == nil && (ours || s.Kind == "cs" && options == "") && a.hasUnit(ctx, unit)
	if managed && s.Kind == "cs" {
		err = reloadUnits(ctx)
	}
	if err != nil {
		fmt.Fprintf(a.err, "warning: the unit %s may not start this server: %v\n", unit, err)
	}
	if !managed || err != nil {
		return line
	}
	return "systemctl enable --now " + strings.TrimSuffix(unit, ".service")
}

// hasUnit reports whether systemd has a unit, and would run it on the folders that this command
// uses.
func (a *app) hasUnit(ctx context.Context, unit string) bool {
	ctx, cancel := context.WithTimeout(ctx, reloadTime)
	defer cancel()
	return a.prefix() == "" && systemd.Installed(ctx, unit)
}

func reloadUnits(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTime)
	defer cancel()
	return systemd.Reload(ctx)
}

// saveCredentials saves those of a host that has just joined its cluster, and gives the units the
// cluster's name.
func (a *app) saveCredentials(c *trust.Credentials) error {
	key := filepath.Join(a.layout().Etc, trust.FileName)
	_, missing := os.Stat(key)
	if err := trust.NewFile(a.layout(), slog.Default()).Write(c); err != nil {
		return err
	}
	if _, err := a.configureUnits(""); err != nil {
		fmt.Fprintf(a.err, "warning: set CLUSTER=%s for the units yourself: %v\n", a.cluster, err)
	}
	if missing != nil && a.prefix() == "" { // else it keeps the permissions that it had
		a.shareWithGroup(key)
	}
	return nil
}

// shareWithGroup lets the group of the packages read a file, if this host has that group.
func (a *app) shareWithGroup(key string) {
	group, err := user.LookupGroup(packaging.Group)
	if err != nil {
		return
	}
	id, err := strconv.Atoi(group.Gid)
	if err == nil {
		err = os.Chown(key, -1, id)
	}
	if err == nil {
		err = os.Chmod(key, 0o640)
	}
	if err != nil {
		fmt.Fprintf(a.err, "warning: members of the group %s cannot use the cluster: %v\n", packaging.Group, err)
	}
}

// removedFile lists the chunk servers of this machine that know that they were removed from the
// cluster, in the format of services.list.
func removedFile(l discovery.Layout) string { return filepath.Join(l.Lib, "removed.list") }

// retire keeps the unit of all chunk servers from starting the one in a folder again.
func (a *app) retire(ctx context.Context, cluster, dir string) error {
	layout := discovery.Paths(a.prefix(), cluster)
	all, err := startable(layout)
	i := slices.IndexFunc(all, func(s service) bool { return s.Dir == dir })
	if i < 0 {
		return err
	}
	if err := appendLine(removedFile(layout), all[i].line()); err != nil || !a.hasUnit(ctx, systemd.ChunkServers) {
		return err
	}
	return reloadUnits(ctx)
}

// startable returns the cluster's chunk servers that were made on this machine, and not removed.
func startable(l discovery.Layout) ([]service, error) {
	all, err := readServices(l)
	text, _ := smallfile.ReadText(removedFile(l), smallfile.DefaultLimit) // without it, a removed server starts, and ends at once
	removed := strings.Split(text, "\n")
	return slices.DeleteFunc(all, func(s service) bool { return s.Kind != "cs" || slices.Contains(removed, s.line()) }), err
}

// chunkServerUnits returns the chunk servers of all clusters on this machine. If a folder is listed
// for several clusters, the one of daemons.env counts.
func (a *app) chunkServerUnits() (servers []systemd.Server, err error) {
	settings, err := a.settings()
	if err != nil {
		return nil, err
	}
	main, errs := settings.Get("CLUSTER"), []error{}
	clusters := []string{main}
	entries, _ := os.ReadDir(discovery.Paths(a.prefix(), "").Etc) // a new host has no such folder
	for _, e := range entries {
		clusters = append(clusters, e.Name())
	}
	// At boot the disks of hotplugd are not mounted yet. It starts their servers itself.
	plugging, _ := hotplug.LoadConfig(a.hotplugFile("")) // hotplugd reports mistakes
	seen := map[string]bool{}
	for _, cluster := range slices.DeleteFunc(clusters, func(name string) bool { return discovery.CheckName(name) != nil }) {
		all, err := startable(discovery.Paths(a.prefix(), cluster))
		errs = append(errs, err)
		for _, s := range all {
			server := systemd.Server{Dir: s.Dir}
			if cluster != main {
				server.Cluster = cluster
			}
			if !seen[s.Dir] && filepath.IsAbs(s.Dir) && !plugging.Awaits(s.Dir) {
				servers, seen[s.Dir] = append(servers, server), true
			}
		}
	}
	return servers, errors.Join(errs...)
}

// generatorCommand is what systemd runs at boot and at each daemon-reload: systemd.generator(7).
func (a *app) generatorCommand() *cobra.Command {
	return &cobra.Command{
		Use: "generator DIR [EARLY-DIR LATE-DIR]", Short: "Tell systemd of this machine's chunk servers", Hidden: true,
		Example: "  pstorage generator /run/systemd/generator",
		Args:    atLeast("DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			servers, err := a.chunkServerUnits()
			return errors.Join(err, systemd.Generate(args[0], servers))
		},
	}
}
