package mds

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/english"
	"pstorage/meta"
)

type dumpOptions struct {
	chunks bool
}

// DumpCommand returns `pstorage mds-dump`.
func DumpCommand(env *cmdutil.Env) *cobra.Command {
	var o dumpOptions
	cmd := &cobra.Command{
		Use: "mds-dump DIR", Short: "Show the contents of a metadata server's directory",
		Long: `Show the state stored in a metadata server's directory, or in a copy of it: the last log entry,
servers, parameters and files. With --chunks, also list every chunk, its replicas and its packs.

The server can be running or stopped, and its directory is not modified. The command works on a
temporary copy, so TMPDIR needs about as much free space as the directory uses.

The newest log entries are shown as if they were committed, although only the other metadata servers
can confirm that.`,
		Example: "  pstorage mds-dump /var/lib/pstorage/pcs1/mds\n  pstorage mds-dump /var/lib/pstorage/pcs1/mds --chunks --json",
		Args:    cmdutil.Exactly("DIR"),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.chunks, "chunks", false, "list every chunk")
	return cmd
}

func (o *dumpOptions) run(_ context.Context, env *cmdutil.Env, args []string) error {
	state, err := meta.Dump(args[0], o.chunks)
	if err != nil {
		return err
	}
	return env.Show(state, func(w io.Writer) error { return WriteMDSState(w, state) })
}

// WriteMDSState writes the result of mds-dump.
func WriteMDSState(w io.Writer, s *meta.State) error {
	if err := writeMDSHead(w, s); err != nil {
		return err
	}
	tables := []struct {
		title  string
		header []string
		rows   [][]string
	}{
		{"Raft members", []string{">MDSID", "VOTE", "ADDRESS"}, raftRows(s)},
		{"Metadata servers", []string{"MDSID", "RECORD"}, recordRows(s.Members, "id")},
		{"Chunk servers", []string{"CSID", "RECORD"}, recordRows(s.Servers, "id")},
		{"Parameters", []string{"NAME", "VALUE"}, configRows(s)},
		{"Files", []string{">ID", ">SIZE", "REPLICAS", ">CHUNKS", ">DEGRADED", ">EPOCH", "STATE", "PATH"}, fileRows(s)},
		{"Snapshots", []string{"ID", "RECORD"}, recordRows(s.Snapshots, "id")},
		{"iSCSI targets", []string{"TARGET", "RECORD"}, recordRows(s.Targets, "name")},
		{"Target hosts", []string{"HOST", "RECORD"}, recordRows(s.Hosts, "id")},
		{"CHAP accounts", []string{"USER", "RECORD"}, recordRows(s.Accounts, "user")},
		{"Persistent reservations", []string{">FILE", ">REVISION", ">BYTES"}, reservedRows(s)},
		{"Chunks", []string{">CHUNK", ">VERSION", "IN SYNC", "SYNCING", "FORMER"}, chunkRows(s)},
		{"Packs", []string{">PACK", ">CHUNK", "SCHEME", "SHARDS"}, packRows(s)},
	}
	for _, t := range tables {
		if len(t.rows) == 0 {
			continue
		}
		if _, err := fmt.Fprintf(w, "\n%s:\n", t.title); err != nil {
			return err
		}
		if err := print.Table(w, t.header, t.rows); err != nil {
			return err
		}
	}
	return nil
}

func writeMDSHead(w io.Writer, s *meta.State) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Metadata server %d of cluster %s (%s) at %s\n", s.Server.ID, s.Server.Cluster, s.Server.ClusterID, s.Server.Address)
	fmt.Fprintf(&text, "Last entry: %d of term %d, %s; snapshot: %d\n", s.Raft.Index, s.Raft.Term, written(s.Raft.Written), s.Raft.Snapshot)
	if s.Server.Removed {
		text.WriteString("This server was removed from the cluster.\n")
	}
	if s.Recoveries > 0 {
		fmt.Fprintf(&text, "The cluster has recovered from %s of quorum (mds-recover).\n", english.Agree(s.Recoveries, fmt.Sprintf("%d {loss|losses}", s.Recoveries)))
	}
	if s.Problem != "" {
		fmt.Fprintf(&text, "THIS DUMP IS INCOMPLETE: %s\n", s.Problem)
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// written returns when an entry was written, as text.
func written(at time.Time) string {
	if at.IsZero() || at.Unix() <= 0 {
		return "written at an unknown time"
	}
	return "written " + at.UTC().Format("2006-01-02 15:04:05 UTC")
}

func raftRows(s *meta.State) (rows [][]string) {
	for _, p := range s.Raft.Servers {
		vote := "no"
		if p.Voter {
			vote = "yes"
		}
		rows = append(rows, []string{p.ID, vote, p.Address})
	}
	return rows
}

func reservedRows(s *meta.State) (rows [][]string) {
	for _, r := range s.Reserved {
		rows = append(rows, []string{strconv.FormatUint(r.File, 10), strconv.FormatUint(r.Revision, 10), strconv.Itoa(r.Bytes)})
	}
	return rows
}

// recordRows writes records field by field, whatever fields they have. The first column is key,
// which identifies a record.
func recordRows(records []json.RawMessage, key string) (rows [][]string) {
	for _, r := range records {
		fields := map[string]any{}
		if err := json.Unmarshal(r, &fields); err != nil {
			rows = append(rows, []string{"?", err.Error()})
			continue
		}
		id := fmt.Sprint(fields[key])
		delete(fields, key)
		var text []string
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			text = append(text, fmt.Sprintf("%s=%v", name, fields[name]))
		}
		rows = append(rows, []string{id, strings.Join(text, " ")})
	}
	return rows
}

func configRows(s *meta.State) (rows [][]string) {
	for _, name := range slices.Sorted(maps.Keys(s.Config)) {
		rows = append(rows, []string{name, s.Config[name]})
	}
	return rows
}

func fileRows(s *meta.State) (rows [][]string) {
	for _, f := range s.Files {
		state := "closed"
		switch {
		case f.Held:
			state = "held"
		case !f.Clean && f.Epoch > 0:
			state = "unclean"
		}
		rows = append(rows, []string{strconv.FormatUint(f.ID, 10), size.Format(f.Size), f.Replicas, strconv.FormatUint(f.Counts.Chunks, 10),
			strconv.FormatUint(f.Counts.Degraded, 10), strconv.FormatUint(f.Epoch, 10), state, f.Path})
	}
	return rows
}

func chunkRows(s *meta.State) (rows [][]string) {
	for _, c := range s.Chunks {
		var former []string
		for _, f := range c.Former {
			mark := ""
			if f.Corrupt {
				mark = "!"
			}
			former = append(former, fmt.Sprint(f.Server)+mark)
		}
		rows = append(rows, []string{fmt.Sprintf("%d.%d", c.File, c.Index), strconv.FormatUint(c.Version, 10),
			numbers(c.InSync), numbers(c.Syncing), strings.Join(former, ",")})
	}
	return rows
}

func packRows(s *meta.State) (rows [][]string) {
	for _, c := range s.Chunks {
		for _, p := range c.Packs {
			rows = append(rows, []string{strconv.FormatUint(p.ID, 10), fmt.Sprintf("%d.%d", c.File, c.Index), p.Scheme, numbers(p.Servers)})
		}
	}
	return rows
}

func numbers(list []uint32) string {
	return strings.Join(views.Map(list, func(n uint32) string { return fmt.Sprint(n) }), ",")
}
