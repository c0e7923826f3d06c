package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the disks of all hosts",
		Long: `List the disks of all hosts with their use, state and encryption. The ID of a disk with chunks is
that of its chunk server. On the disk's own host, the status shows whether a disk that is not
mounted is missing or locked.`,
		Example: "  pstorage disk list",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runList),
	}
}

func runList(ctx context.Context, env *cmdutil.Env, _ []string) error {
	status, err := env.Admin().Status(ctx, 0)
	if err != nil {
		return err
	}
	rows := rowsOf(status)
	explainUnmounted(ctx, env, rows)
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
	cells := []string{id, r.Use, r.Host, strings.Join(r.Devices, ","), r.Serial, r.Status, tier, size.Format(r.Size), used, r.Encryption, r.Smart}
	return views.Map(cells, func(cell string) string { return cmp.Or(cell, "-") })
}

// explainUnmounted replaces the status of this host's servers whose disks are not mounted.
func explainUnmounted(ctx context.Context, env *cmdutil.Env, rows []row) {
	disks, _ := provision.Disks(env) // these only add detail
	services, _ := host.ReadServices(env.Layout())
	for _, d := range slices.DeleteFunc(disks, provision.Disk.Mounted) {
		for _, s := range services {
			i := slices.IndexFunc(rows, func(r row) bool { return r.ID == s.ID && r.Use == string(smart.Chunks) })
			if i < 0 || s.Kind != "cs" || !host.Within(s.Dir, d.Mount) {
				continue
			}
			switch device, v, err := drive.Locate(ctx, d.UUID, d.Mount); {
			case errors.Is(err, drive.ErrAbsent):
				rows[i].Status = "missing"
			case v.Encrypted():
				rows[i].Status, rows[i].Devices = "locked", []string{string(device)}
			}
		}
	}
}
