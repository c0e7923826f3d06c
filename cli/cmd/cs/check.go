package cs

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/cs/disk"
	"pstorage/cs/store"
)

// maxProblems limits the problems listed in JSON. All of them are counted.
const maxProblems = 10000

// checkReport is the result of cs-check.
type checkReport struct {
	Server     uint32    `json:"server"`
	Replicas   int       `json:"replicas"`
	Layers     int       `json:"layers"`
	Unverified int       `json:"suspects"`
	Blocks     uint64    `json:"blocks"`
	Zeros      uint64    `json:"zero_blocks"`
	Lost       uint64    `json:"lost_blocks"` // blocks without any good copy
	Damaged    int       `json:"damaged"`     // problems that the server has not noticed itself
	Marked     int       `json:"marked"`      // replicas that are marked as damaged
	Aside      int       `json:"quarantined"`
	Problems   []problem `json:"problems"`

	ReplicaCount int `json:"replica_count"` // Replicas under an unambiguous name
}

type problem struct {
	Severity string `json:"severity"`
	Text     string `json:"text"`
}

type checkOptions struct {
	repair, yes, believe bool
}

// CheckCommand returns `pstorage cs-check`.
func CheckCommand(env *cmdutil.Env) *cobra.Command {
	var o checkOptions
	cmd := &cobra.Command{
		Use: "cs-check DIR", Short: "Check everything a stopped chunk server has on disk, and repair it",
		Long: `Check a stopped chunk server's folder: every header, table and block against its checksum. Nothing is changed without --repair.
"torn" blocks belong to writes that a crash cut off; the next start resolves them.

--repair does what can be done without the cluster, and takes nothing away that can be read: it marks damaged replicas, so that the server
reports them when it starts and the cluster replaces them from good copies; sets sizes and headers of files right; moves files of no replica to
store/quarantine; and recreates a lost database from the files. Replicas of such a database serve nothing: they are compared with good copies
and brought up to date, which is quicker than copying them.

--believe-files goes with a lost database: its replicas may then serve if no other server has anything better. Writes can be missing. Use
it only for chunks that are lost otherwise.

Exit code 6: damage was found, and nothing was done. Exit code 7: --repair has marked damage that only the cluster can replace: start the server.`,
		Example: "  pstorage cs-check /pstorage/pcs1-cs\n  pstorage cs-check /pstorage/pcs1-cs --repair",
		Args:    cmdutil.Exactly("DIR"),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.repair, "repair", false, "do what can be done without the cluster")
	cmd.Flags().BoolVar(&o.believe, "believe-files", false, "with --repair, a lost database and no better copies: let what the files hold be served")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "repair without asking")
	return cmd
}

func (o *checkOptions) run(_ context.Context, env *cmdutil.Env, args []string) error {
	if o.believe && !o.repair {
		return cmdutil.Usagef("--believe-files goes with --repair")
	}
	return whileStopped(args[0], func(identity cs.Identity, at string) error {
		if !o.repair {
			return csCheck(env, at, identity)
		}
		if !o.yes {
			question := fmt.Sprintf("Repair the store of chunk server %d in %s?", identity.Server, args[0])
			if err := env.Confirm(question, "--yes"); err != nil {
				return err
			}
		}
		return csRepair(env, at, identity, store.RepairOptions{InSync: o.believe})
	})
}

// repairReport says what cs-check --repair did, and what it found afterwards.
type repairReport struct {
	Done     []string       `json:"done"`
	Repaired store.Repaired `json:"repaired"`
	Check    checkReport    `json:"check"`
}

func (r repairReport) text(w io.Writer) error {
	for _, line := range r.Done {
		if _, err := fmt.Fprintln(w, "repair: "+line); err != nil {
			return err
		}
	}
	return r.Check.text(w)
}

func csRepair(env *cmdutil.Env, at string, identity cs.Identity, o store.RepairOptions) error {
	report := repairReport{Done: []string{}}
	var err error
	report.Repaired, err = store.Repair(disk.OS{}, at, o, func(line string) { report.Done = append(report.Done, line) })
	if err != nil {
		return err
	}
	if report.Check, err = checkStore(at, identity); err != nil {
		return err
	}
	if err := env.Show(report, report.text); err != nil {
		return err
	}
	switch {
	case report.Check.Damaged > 0:
		return cmdutil.Coded(cmdutil.ExitDamaged, fmt.Errorf("%d damaged, and not mended", report.Check.Damaged))
	case report.Check.Marked+report.Repaired.Rebuilt > 0:
		return cmdutil.Coded(cmdutil.ExitMarked,
			fmt.Errorf("%d replicas are left for the cluster: start the server, and they are replaced from good copies, or compared with them",
				report.Check.Marked+report.Repaired.Rebuilt))
	}
	return nil
}

func csCheck(env *cmdutil.Env, at string, identity cs.Identity) error {
	report, err := checkStore(at, identity)
	if err != nil {
		return err
	}
	if err := env.Show(report, report.text); err != nil {
		return err
	}
	if report.Damaged+report.Marked > 0 {
		return cmdutil.Coded(cmdutil.ExitDamaged,
			fmt.Errorf("%d damaged: start the server, and they are replaced from good copies; --repair marks them before", report.Damaged+report.Marked))
	}
	return nil
}

// checkStore checks all replicas of a store.
func checkStore(at string, identity cs.Identity) (checkReport, error) {
	report := checkReport{Server: identity.Server, Problems: []problem{}}
	summary, err := store.Check(disk.OS{}, at, func(p store.Problem) {
		if len(report.Problems) < maxProblems {
			report.Problems = append(report.Problems, problem{p.Severity.String(), p.String()})
		}
	})
	if errors.Is(err, store.ErrFormat) && !errors.Is(err, store.ErrVersion) {
		return report, cmdutil.Coded(cmdutil.ExitDamaged, fmt.Errorf("%w: --repair recreates the database from the files", err))
	}
	report.ReplicaCount = summary.Replicas
	report.Replicas, report.Layers, report.Unverified = summary.Replicas, summary.Layers, summary.Unverified
	report.Blocks, report.Zeros, report.Lost = summary.Blocks, summary.Zeros, summary.Lost
	report.Damaged, report.Marked, report.Aside = summary.Damaged, summary.Marked, summary.Aside
	return report, err
}

func (r checkReport) text(w io.Writer) error {
	for _, p := range r.Problems {
		if _, err := fmt.Fprintln(w, p.Text); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "chunk server %d: %d replicas (%d unverified), %d layers, %d blocks "+
		"with data, %d of zeros, %d lost: %d damaged, %d marked; %d files in quarantine\n",
		r.Server, r.Replicas, r.Unverified, r.Layers, r.Blocks, r.Zeros, r.Lost, r.Damaged, r.Marked, r.Aside)
	return err
}

// whileStopped calls do with the identity of a chunk server and the path of its store. The server
// cannot start meanwhile.
func whileStopped(dir string, do func(identity cs.Identity, at string) error) error {
	identity, err := cs.LoadIdentity(dir)
	if err != nil {
		return fmt.Errorf("%s is not a chunk server's folder: %w", dir, err)
	}
	return cs.Stopped(dir, func(at string) error { return do(identity, at) })
}
