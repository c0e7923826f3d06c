package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/print"
	"pstorage/cli/provision"
	"pstorage/cs/drive"
	"pstorage/cs/smart"
)

// row is one use of a disk, or a disk without any.
type row struct {
	ID         uint64   `json:"id,omitempty"` // of the server
	Use        string   `json:"use"`          // as in views.DiskUse, or none
	Host       string   `json:"host_name"`
	Devices    []string `json:"devices"`
	Serial     string   `json:"serial,omitempty"`
	Status     string   `json:"status,omitempty"`
	Tier       *uint32  `json:"tier,omitempty"`
	Size       uint64   `json:"size"`
	Used       uint64   `json:"used"`
	Encryption string   `json:"encryption,omitempty"`
	Smart      string   `json:"smart,omitempty"`
	Path       string   `json:"path,omitempty"`
}

func listCommand(env *cmdutil.Env) *cobra.Command {
	var unused bool
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the disks of all hosts",
		Long: `List the disks of all hosts with their use, state and encryption. The ID of a disk with chunks is
that of its chunk server. On the disk's own host, the status shows whether a disk that is not
mounted is missing or locked. One without a chunk server is listed by its mount point.

With --unused, list the disks that nothing on this host uses instead. That needs root, but no
cluster. A disk in the state pstorage may hold a server, or be in use on another host.`,
		Example: "  pstorage disk list\n  pstorage disk list --unused",
		Args:    cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			if unused {
				return listUnused(ctx, env)
			}
			return runList(ctx, env)
		}),
	}
	cmd.Flags().BoolVar(&unused, "unused", false, "list this host's disks that are not in use")
	return cmd
}

func runList(ctx context.Context, env *cmdutil.Env) error {
	status, err := env.Admin().Status(ctx, 0)
	if err != nil {
		return err
	}
	rows := rowsOf(status)
	rows = explainUnmounted(ctx, env, rows)
	return cmdutil.Show(env, rows, nil, func(w io.Writer, rows []row) error {
		header := []string{">ID", "USE", "HOST", "DEVICE", "SERIAL", "STATUS", ">TIER", ">SIZE", ">USED", "ENCRYPTION", "SMART"}
		return print.List(w, header, rows, row.cells)
	})
}

func rowsOf(status views.Status) []row {
	rows := []row{}
	for _, s := range status.CS {
		if s.Status != "dropped" {
			rows = append(rows, row{ID: uint64(s.ID), Use: string(smart.Chunks), Host: cmp.Or(s.Machine, s.Host), Devices: []string{},
				Status: s.Status, Tier: &s.Tier, Size: s.Space.Total, Used: s.Space.Used, Path: s.Folder})
		}
	}
	for _, d := range status.Disks {
		uses := d.Uses
		if len(uses) == 0 {
			uses = []views.DiskUse{{Kind: "none"}}
		}
		for _, u := range uses {
			i := slices.IndexFunc(rows, func(r row) bool { return r.Use == u.Kind && r.ID == u.Server && r.ID != 0 })
			hasServer := slices.ContainsFunc(rows, func(r row) bool { return r.Use == string(smart.Chunks) && r.ID == u.Server })
			if ofChunkServer := u.Kind == string(smart.Chunks) || u.Kind == string(smart.Journal); ofChunkServer && !hasServer {
				continue // the last report of a dropped server
			} else if i < 0 {
				i, rows = len(rows), append(rows, row{ID: u.Server, Use: u.Kind, Host: d.Host, Size: d.Capacity})
			}
			rows[i].add(d, u)
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(a.Host, b.Host) })
	return rows
}

// add adds one of the devices below a directory. The worst health counts.
func (r *row) add(d views.Disk, u views.DiskUse) {
	r.Devices, r.Serial, r.Encryption = append(r.Devices, d.Name), cmp.Or(r.Serial, d.Serial), u.Encryption
	if r.Smart == "" || d.Warns() && r.Smart != "failing" {
		r.Smart = d.Smart.State
	}
}

func (r row) cells() []string {
	id, tier, used := "", "", ""
	if r.ID != 0 {
		id = fmt.Sprint(r.ID)
	}
	if r.Tier != nil {
		tier, used = fmt.Sprint(*r.Tier), size.Format(r.Used)
	}
	devices := strings.Join(r.Devices, ",")
	if r.ID == 0 {
		devices = cmp.Or(devices, r.Path)
	}
	cells := []string{id, r.Use, r.Host, devices, r.Serial, r.Status, tier, size.Format(r.Size), used, r.Encryption, r.Smart}
	return views.Map(cells, func(cell string) string { return cmp.Or(cell, "-") })
}

// explainUnmounted replaces the status of this host's servers whose disks are not mounted, and adds
// such disks that have no row.
func explainUnmounted(ctx context.Context, env *cmdutil.Env, rows []row) []row {
	disks, _ := provision.Disks(env) // these only add detail
	services, _ := host.ReadServices(env.Layout())
	name, _ := os.Hostname()
	for _, d := range slices.DeleteFunc(disks, func(d provision.Disk) bool { return d.Cluster != env.Cluster || d.Mounted() }) {
		own := row{Use: "none", Host: name, Devices: []string{}, Status: "unmounted", Path: d.Mount}
		device, v, err := drive.Locate(ctx, d.UUID, d.Mount)
		switch {
		case d.Container().Exists(), v.Encrypted():
			own.Status = "locked"
		case errors.Is(err, drive.ErrAbsent):
			own.Status = "missing"
		}
		shown := false
		for i, r := range rows {
			here := func(s host.Service) bool { return s.Kind == "cs" && s.ID == r.ID && host.Within(s.Dir, d.Mount) }
			if r.Use != string(smart.Chunks) || r.Status == "active" || r.Status == "releasing" || !slices.ContainsFunc(services, here) {
				continue // one that is up without this disk has moved
			}
			if shown = true; own.Status != "unmounted" {
				rows[i].Status = own.Status
			}
			if v.Encrypted() {
				rows[i].Devices = []string{string(device)}
			}
		}
		if !shown {
			rows = append(rows, own)
		}
	}
	return rows
}
