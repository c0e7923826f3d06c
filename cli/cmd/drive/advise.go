// Package drive has the commands for this host's drives: advise-configuration, prepare-drive,
// hwflush-check and hotplugd.
package drive

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/admin/console/action"
	"pstorage/admin/size"
	"pstorage/blockstore/cache"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/host"
	"pstorage/cs"
	"pstorage/cs/advice"
	"pstorage/cs/drive"
	"pstorage/meta/discovery"
)

type adviseOptions struct {
	disks, ssds []string
	mount       string
}

// AdviseCommand returns `pstorage advise-configuration`.
func AdviseCommand(env *cmdutil.Env) *cobra.Command {
	var o adviseOptions
	cmd := &cobra.Command{
		Use: "advise-configuration --cs DIR... [--ssd DIR...] [-m DIR]", Short: "Recommend journal and read cache sizes for this host",
		Long: `Recommend how to divide this host's SSDs between the write journals of its chunk servers and the
read cache of its mount. The command prints the commands that set up this layout, but does not
change anything itself.`,
		Example: "  pstorage -c pcs1 advise-configuration --cs /hdd1 --cs /hdd2 --cs /hdd3 --ssd /ssd -m /mnt/pstorage",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringArrayVar(&o.disks, "cs", nil, "chunk server `DIR`; repeat for each disk")
	cmd.Flags().StringArrayVar(&o.ssds, "ssd", nil, "`DIR` on an SSD; repeat for each SSD")
	cmd.Flags().StringVarP(&o.mount, "mount", "m", "", "plan a read cache for the cluster mount at `DIR`")
	return cmd
}

func (o *adviseOptions) run(_ context.Context, env *cmdutil.Env, _ []string) error {
	p, err := propose(env, o.disks, o.ssds, o.mount)
	if err != nil {
		return err
	}
	env.Warn(p.Warnings)
	return env.Show(p, p.Text)
}

// Proposal is the result of advise-configuration.
type Proposal struct {
	Servers  []advice.Space `json:"chunk_servers"`
	SSDs     []advice.Share `json:"ssds"`
	Commands []string       `json:"commands"`
	Fstab    string         `json:"fstab,omitempty"`
	Warnings []string       `json:"warnings"`
}

func propose(env *cmdutil.Env, disks, ssds []string, mount string) (p Proposal, err error) {
	if err := env.NeedCluster(); err != nil {
		return p, err
	}
	if err := discovery.CheckName(env.Cluster); err != nil {
		return p, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	if len(disks) == 0 && mount == "" {
		return p, cmdutil.Usagef("specify each chunk server directory with --cs DIR, or a mount point with -m DIR")
	}
	if p.Servers, err = spacesOf("--cs", disks); err != nil {
		return p, err
	}
	fast, err := spacesOf("--ssd", ssds)
	if err != nil {
		return p, err
	}
	var maxCache int64
	if mount != "" {
		maxCache = cache.MaxSize
	}
	if p.SSDs, err = advice.Divide(p.Servers, fast, maxCache); err != nil {
		return p, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	p.AddServers(env.Cluster)
	p.addWarnings(advice.ThisHost())
	if mount != "" {
		mount, err = filepath.Abs(mount)
		p.AddMount(env.Cluster, mount)
	}
	return p, err
}

// spacesOf measures the file systems of some directories. Each may be named once, or its space
// would be counted twice.
func spacesOf(flag string, dirs []string) ([]advice.Space, error) {
	spaces, seen := []advice.Space{}, map[uint64]string{}
	for _, dir := range dirs {
		var info unix.Stat_t
		var fs unix.Statfs_t
		dir, err := filepath.Abs(dir)
		if err = cmp.Or(err, unix.Stat(dir, &info), unix.Statfs(dir, &fs)); err != nil || !cmdutil.IsDir(dir) {
			return nil, cmdutil.Usagef("%s %s: %w; specify a directory on the mounted disk", flag, dir, cmp.Or(err, error(unix.ENOTDIR)))
		}
		if other, twice := seen[uint64(info.Dev)]; twice && (flag == "--ssd" || host.SameDir(other, dir)) {
			return nil, cmdutil.Usagef("%s %s and %s are on the same file system; specify each file system only once", flag, other, dir)
		}
		seen[uint64(info.Dev)] = dir
		spaces = append(spaces, advice.Space{Dir: dir, Total: int64(fs.Blocks) * int64(fs.Bsize), Free: int64(fs.Bavail) * int64(fs.Bsize)})
	}
	return spaces, nil
}

// AddServers adds the commands that make the chunk servers, or give existing ones their journals.
func (p *Proposal) AddServers(cluster string) {
	p.Commands = []string{}
	number := 0
	for _, server := range p.Servers {
		var journal string
		for _, ssd := range p.SSDs {
			if i := slices.IndexFunc(ssd.Journals, func(j advice.Journal) bool { return j.Server == server }); i >= 0 {
				journal = fmt.Sprintf("%s -s %d", action.Shell(unusedJournal(ssd.Dir, cluster, &number)), ssd.Journals[i].Size/daemon.Megabyte)
			}
		}
		_, err := cs.LoadIdentity(server.Dir)
		switch exists, dir := err == nil, action.Shell(server.Dir); {
		case exists && journal != "":
			p.Commands = append(p.Commands,
				fmt.Sprintf("pstorage -c %s configure-cs -r %s -a %s    # first stop the server and remove any journal with -d", cluster, dir, journal))
		case journal != "":
			p.Commands = append(p.Commands, fmt.Sprintf("pstorage -c %s make-cs -r %s -j %s", cluster, dir, journal))
		case !exists:
			p.Commands = append(p.Commands, fmt.Sprintf("pstorage -c %s make-cs -r %s", cluster, dir))
		}
	}
}

// unusedJournal returns the next name for a journal that no other one has.
func unusedJournal(ssd, cluster string, number *int) string {
	for {
		*number++
		if dir := filepath.Join(ssd, fmt.Sprintf("cs%d-%s-journal", *number, cluster)); !cmdutil.IsDir(dir) {
			return dir
		}
	}
}

// AddMount adds the command and the fstab line of a mount.
func (p *Proposal) AddMount(cluster, dir string) {
	command, options := fmt.Sprintf("pstorage-mount -c %s %s", cluster, action.Shell(dir)), host.FstabOptions
	if i := slices.IndexFunc(p.SSDs, func(s advice.Share) bool { return s.Cache > 0 }); i >= 0 {
		ssd := p.SSDs[i]
		file := filepath.Join(ssd.Dir, "pstorage-"+cluster+"-cache")
		command += fmt.Sprintf(" -C %s -R %d", action.Shell(file), ssd.Cache/daemon.Megabyte)
		options += fmt.Sprintf(",cache=%s,cachesize=%d,x-systemd.requires-mounts-for=%s", drive.FstabField(file),
			ssd.Cache/daemon.Megabyte, drive.FstabField(ssd.Dir))
		if strings.Contains(file, ",") {
			p.Warnings = append(p.Warnings, ssd.Dir+" contains a comma, which is not allowed in an /etc/fstab option; mount the SSD elsewhere")
		}
	} else if len(p.SSDs) > 0 {
		p.Warnings = append(p.Warnings, "no SSD has 1 GiB left for a read cache")
	}
	p.Commands = append(p.Commands, command)
	p.Fstab = fmt.Sprintf("pstorage://%s %s fuse.pstorage %s 0 0", cluster, drive.FstabField(dir), options)
}

// journalsPerSSD is how many rotating disks an SSD of 1,000 MB a second keeps up
// with. It is also enough to lose at once.
const journalsPerSSD = 6

func (p *Proposal) addWarnings(host advice.Host) {
	p.Warnings = []string{}
	var before []string
	for _, server := range p.Servers {
		p.Warnings = append(p.Warnings, host.OfServer(server.Dir, before)...)
		before = append(before, server.Dir)
	}
	for _, ssd := range p.SSDs {
		p.Warnings = append(p.Warnings, host.OfSSD(ssd.Dir, before)...)
		if n := len(ssd.Journals); n > journalsPerSSD {
			p.Warnings = append(p.Warnings,
				fmt.Sprintf("%s would hold %d journals, making it a bottleneck and a single point of failure for their chunk "+
					"servers; use at least one SSD per %d disks",
					ssd.Dir, n, journalsPerSSD))
		}
	}
}

// Text writes the proposal, and the commands that set it up.
func (p Proposal) Text(w io.Writer) error {
	var out strings.Builder
	amount := func(bytes int64) string { return size.Format(uint64(bytes)) }
	out.WriteString("You have the following setup:\n")
	for _, s := range p.Servers {
		fmt.Fprintf(&out, "  CS on %s -- Total disk space %s\n", s.Dir, amount(s.Total))
	}
	for _, s := range p.SSDs {
		fmt.Fprintf(&out, "  SSD on %s -- Total disk space %s, %s free\n", s.Dir, amount(s.Total), amount(s.Free))
	}
	out.WriteString("Proposed server configuration:\n")
	if len(p.SSDs) == 0 {
		out.WriteString("  - no journals or read cache, because they require an SSD (--ssd DIR)\n")
	}
	for _, s := range p.SSDs {
		part := func(bytes int64) string { return fmt.Sprintf("%s (%d%%)", amount(bytes), bytes*100/max(s.Total, 1)) }
		fmt.Fprintf(&out, "  - %s: %s for CS journals, %s for mount read cache, %s reserved\n",
			s.Dir, part(s.JournalBytes()), part(s.Cache), part(s.Free-s.JournalBytes()-s.Cache))
		if len(s.Journals) > 0 {
			out.WriteString("  - CS journal sizes:\n")
		}
		for _, j := range s.Journals {
			fmt.Fprintf(&out, "      %s for %s\n", amount(j.Size), j.Server.Dir)
		}
	}
	if len(p.Commands) > 0 {
		fmt.Fprintf(&out, "How to set up the node:\n  %s\n", strings.Join(p.Commands, "\n  "))
	}
	if p.Fstab != "" {
		fmt.Fprintf(&out, "To mount the cluster at boot, add this line to /etc/fstab:\n  %s\n", p.Fstab)
	}
	_, err := io.WriteString(w, out.String())
	return err
}
