package host

import (
	"cmp"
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

	"pstorage/cli/cmdutil"
	"pstorage/cli/packaging"
	"pstorage/cli/systemd"
	"pstorage/cs/hotplug"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
	"pstorage/meta/trust"
)

// HotplugFile returns the configuration file of hotplugd: the given one, or the default.
func HotplugFile(env *cmdutil.Env, given string) string {
	return cmp.Or(given, filepath.Join("/", env.Root(), "etc/pstorage/hotplug.config"))
}

// HotplugLock returns the file that hotplugd locks. There is one for each host, whatever the
// cluster, because two daemons would both take a new disk.
func HotplugLock(env *cmdutil.Env) string {
	return filepath.Join(filepath.Dir(env.Layout().Run), "hotplugd.lock")
}

// reloadTimeout limits how long a command waits for systemd, whose generators may take 90 s.
const reloadTimeout = 2 * time.Minute

// settingsFile returns the path of daemons.env.
func settingsFile(env *cmdutil.Env) string {
	return filepath.Join(filepath.Dir(env.Layout().HostID()), "daemons.env")
}

// Settings reads daemons.env. If there is none, it returns the one that a new host gets.
func Settings(env *cmdutil.Env) (systemd.Settings, error) {
	text, err := smallfile.ReadText(settingsFile(env), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return systemd.Settings(packaging.Settings()), nil
	}
	return systemd.Settings(text), err
}

// configureUnits has the units start their daemons for this command's cluster, and reports whether
// they do. It leaves the cluster that the administrator has chosen, or that the host is part of.
// insecure names the variable whose daemon needs --insecure-network, or is empty.
func configureUnits(env *cmdutil.Env, insecure string) (ours bool, err error) {
	before, err := Settings(env)
	if err != nil {
		return false, err
	}
	named, after := before.Get("CLUSTER"), before
	unused := named == systemd.Settings(packaging.Settings()).Get("CLUSTER") && !cmdutil.IsDir(discovery.Paths(env.Root(), named).Etc)
	switch {
	case named == env.Cluster:
	case named == "" || unused:
		after = after.Set("CLUSTER", env.Cluster)
	default:
		return false, nil
	}
	if insecure != "" {
		after = after.Add(insecure, "--insecure-network")
	}
	return true, saveSettings(env, before, after)
}

// saveSettings writes daemons.env if it is missing or has changed. The file keeps its permissions,
// and a link to it stays a link.
func saveSettings(env *cmdutil.Env, before, after systemd.Settings) error {
	if _, err := os.Stat(settingsFile(env)); err == nil && before == after {
		return nil
	}
	return replaceFile(settingsFile(env), string(after))
}

// HowToStart prepares the units for a new server, which listens at an address, and returns the
// command that starts it. The server exists already, so failures are only warnings.
func HowToStart(ctx context.Context, env *cmdutil.Env, s Service, address string) string {
	unit, line, options := systemd.ChunkServers, StartLine(env, s.Kind+"d", s.Dir, address), "CSD_ARGS"
	if s.Kind == "mds" {
		unit, options = systemd.MetadataServer, "MDSD_ARGS"
	}
	if !strings.HasSuffix(line, " --insecure-network") {
		options = ""
	}
	ours, err := configureUnits(env, options)
	managed := err == nil && (ours || s.Kind == "cs" && options == "") && HasUnit(ctx, env, unit)
	if managed && s.Kind == "cs" {
		err = ReloadUnits(ctx)
	}
	if managed {
		err = cmp.Or(err, CheckVisible(s.Dir))
	}
	if err != nil {
		fmt.Fprintf(env.Err, "warning: the unit %s might not start this server: %v\n", unit, err)
	}
	if !managed || err != nil {
		return line
	}
	return "systemctl enable --now " + strings.TrimSuffix(unit, ".service")
}

// HasUnit reports whether systemd has a unit, and would run it on the directories that this command
// uses.
func HasUnit(ctx context.Context, env *cmdutil.Env, unit string) bool {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	return env.Root() == "" && systemd.Installed(ctx, unit)
}

// ReloadUnits has systemd read its units and run the generator again.
func ReloadUnits(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	return systemd.Reload(ctx)
}

// SaveCredentials saves those of a host that has just joined its cluster, and gives the units the
// cluster's name.
func SaveCredentials(env *cmdutil.Env, c *trust.Credentials) error {
	key := filepath.Join(env.Layout().Etc, trust.FileName)
	_, missing := os.Stat(key)
	if err := trust.NewFile(env.Layout(), slog.Default()).Write(c); err != nil {
		return err
	}
	if _, err := configureUnits(env, ""); err != nil {
		fmt.Fprintf(env.Err, "warning: cannot configure the systemd units; set CLUSTER=%s in daemons.env yourself: %v\n", env.Cluster, err)
	}
	if missing != nil && env.Root() == "" { // else it keeps the permissions that it had
		shareWithGroup(env, key)
	}
	return nil
}

// shareWithGroup lets the group of the packages read a file, if this host has that group.
func shareWithGroup(env *cmdutil.Env, key string) {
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
		fmt.Fprintf(env.Err, "warning: members of the %s group cannot access the cluster: %v\n", packaging.Group, err)
	}
}

// removedFile lists the chunk servers of this machine that know that they were removed from the
// cluster, in the format of services.list.
func removedFile(l discovery.Layout) string { return filepath.Join(l.Lib, "removed.list") }

// Retire keeps the unit of all chunk servers from starting the one in a directory again.
func Retire(ctx context.Context, env *cmdutil.Env, cluster, dir string) error {
	layout := discovery.Paths(env.Root(), cluster)
	all, err := startable(layout)
	i := slices.IndexFunc(all, func(s Service) bool { return s.Dir == dir })
	if i < 0 {
		return err
	}
	if err := AppendLine(removedFile(layout), all[i].line()); err != nil || !HasUnit(ctx, env, systemd.ChunkServers) {
		return err
	}
	return ReloadUnits(ctx)
}

// startable returns the cluster's chunk servers that were made on this machine, and not removed.
func startable(l discovery.Layout) ([]Service, error) {
	all, err := ReadServices(l)
	text, _ := smallfile.ReadText(removedFile(l), smallfile.DefaultLimit) // without it, a removed server starts, and ends at once
	removed := strings.Split(text, "\n")
	return slices.DeleteFunc(all, func(s Service) bool { return s.Kind != "cs" || slices.Contains(removed, s.line()) }), err
}

// ChunkServerUnits returns the chunk servers of all clusters on this machine. If a directory is
// listed for several clusters, the one of daemons.env counts.
func ChunkServerUnits(env *cmdutil.Env) (servers []systemd.Server, err error) {
	settings, err := Settings(env)
	if err != nil {
		return nil, err
	}
	main, errs := settings.Get("CLUSTER"), []error{}
	clusters := []string{main}
	entries, _ := os.ReadDir(discovery.Paths(env.Root(), "").Etc) // a new host has no such directory
	for _, e := range entries {
		clusters = append(clusters, e.Name())
	}
	// At boot the disks of hotplugd are not mounted yet. It starts their servers itself.
	plugging, _ := hotplug.LoadConfig(HotplugFile(env, "")) // hotplugd reports mistakes
	seen := map[string]bool{}
	for _, cluster := range slices.DeleteFunc(clusters, func(name string) bool { return discovery.CheckName(name) != nil }) {
		all, err := startable(discovery.Paths(env.Root(), cluster))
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
