package service

import (
	"context"
	"errors"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/manual"
	"pstorage/cli/packaging"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/meta/discovery"
)

// InstallFilesCommand is for the Makefile and the packages' scripts.
func InstallFilesCommand(env *cmdutil.Env, tree func() *cobra.Command) *cobra.Command {
	var root, prefix, helpers string
	var remove, configure, identify bool
	cmd := &cobra.Command{
		Use: "install-files", Short: "Install command links, units, manual pages and completions", Hidden: true,
		Example: "  pstorage install-files --prefix /usr/local\n  pstorage install-files --configure",
		Args:    cmdutil.Exactly(),
		RunE: func(*cobra.Command, []string) error {
			if !path.IsAbs(prefix) || !path.IsAbs(helpers) {
				return cmdutil.Usagef("--prefix and --helpers must be absolute paths")
			}
			defer unix.Umask(unix.Umask(0o022)) // all users read these files
			if configure {
				return packaging.Configure(root, identify)
			}
			files, err := program(env, tree(), prefix, helpers).Files()
			switch {
			case err != nil:
				return err
			case remove:
				return packaging.Uninstall(root, files)
			}
			return packaging.Install(root, files)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&root, "destdir", "", "prepend `DIR` to all paths")
	flags.StringVar(&prefix, "prefix", "/usr/local", "`DIR` that contains bin/pstorage")
	flags.StringVar(&helpers, "helpers", "/sbin", "`DIR` for mount(8) helpers")
	flags.BoolVar(&remove, "remove", false, "remove the files")
	flags.BoolVar(&configure, "configure", false, "only create missing files in /etc/pstorage")
	flags.BoolVar(&identify, "host-id", false, "with --configure, generate a random host_id if the host has never joined a cluster")
	return cmd
}

// program describes this program for an installation. Its names follow from its commands.
func program(env *cmdutil.Env, root *cobra.Command, prefix, helpers string) packaging.Program {
	names := map[string]*cobra.Command{}
	for _, command := range root.Commands() {
		if command.IsAvailableCommand() {
			names[manual.Name(command)] = command
		}
	}
	for name, words := range cmdutil.OwnNames {
		if command, _, err := root.Find(words); err == nil {
			names[name] = command
		}
	}
	root.InitDefaultCompletionCmd() // it gets a page, but no name
	date := time.Now()
	if seconds, err := strconv.ParseInt(env.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		date = time.Unix(seconds, 0)
	}
	return packaging.Program{Commands: root, Names: names, Prefix: prefix, Helpers: helpers,
		Edition: manual.Edition{Version: cmdutil.Version, Date: date.UTC()}}
}

// GeneratorCommand is what systemd runs at boot and at each daemon-reload: systemd.generator(7).
func GeneratorCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "generator DIR [EARLY-DIR LATE-DIR]", Short: "Generate systemd configuration for this host's servers and disks", Hidden: true,
		Example: "  pstorage generator /run/systemd/generator",
		Args:    cmdutil.AtLeast("DIR"),
		RunE:    env.RunE(runGenerator),
	}
}

func runGenerator(_ context.Context, env *cmdutil.Env, args []string) error {
	servers, err := host.ChunkServerUnits(env)
	users, errDisks := provision.Users(env)
	return errors.Join(err, errDisks, systemd.Generate(args[0], servers), systemd.GenerateDisks(args[0], users), orderAgainstMounts(env, args[0], servers))
}

// orderAgainstMounts adapts the order of the servers to the file systems that they are on. Network
// file systems are mounted after the front ends have started, so nothing may wait for those.
func orderAgainstMounts(env *cmdutil.Env, dir string, servers []systemd.Server) error {
	fstab, _ := provision.Fstab(env).Mounts() // systemd reports a table that cannot be read
	mounts := systemd.Mounts{Root: env.Root(), Fstab: fstab}
	disks, _ := provision.Disks(env) // Users has reported it
	luns := provision.OnNetwork(disks...)
	var errs []error
	for _, s := range servers {
		if slices.ContainsFunc(luns, func(d provision.Disk) bool { return host.Within(s.Dir, d.Mount) }) {
			errs = append(errs, systemd.GenerateServerOnLUN(dir, s.Dir))
		} else if _, late := mounts.Above(s.Dir); late {
			errs = append(errs, systemd.GenerateLateServer(dir, s.Dir))
		}
	}
	settings, err := host.Settings(env)
	if err != nil {
		return err
	}
	services, _ := host.ReadServices(discovery.Paths(env.Root(), settings.Get("CLUSTER"))) // ChunkServerUnits has reported it
	for _, s := range services {
		if points, late := mounts.Above(s.Dir); s.Kind == "mds" && !late {
			errs = append(errs, systemd.GenerateMetadataMounts(dir, points))
		}
	}
	return errors.Join(errs...)
}
