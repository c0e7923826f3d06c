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
	"pstorage/internal/english"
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
		Use: "cs-check DIR", Short: "Check and repair the data of a stopped chunk server",
		Long: `Verify every header, table and block in a stopped chunk server's directory against its checksum.
Nothing is modified unless you pass --repair. Blocks reported as "torn" belong to writes that a
crash interrupted, and the server resolves them when it next starts.

With --repair, the command makes the repairs that do not need the cluster, and never discards
readable data. It corrects file sizes and headers, and moves files that belong to no replica to
store/quarantine. It also marks corrupt replicas, which the cluster rebuilds from healthy ones after
the server starts.

If the database is lost, --repair recreates it from the chunk files. The recovered replicas are not
served until the cluster has compared them with healthy replicas and updated them, which is faster
than a full rebuild. Adding --believe-files allows them to be served when no better replica exists.
Recent writes may be missing, so use it only for chunks that would otherwise be lost.

Exit codes:
  6  Corruption was found and has not been repaired.
  7  --repair marked replicas for the cluster to rebuild. Start the chunk server.`,
		Example: "  pstorage cs-check /pstorage/pcs1-cs\n  pstorage cs-check /pstorage/pcs1-cs --repair",
		Args:    cmdutil.Exactly("DIR"),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.repair, "repair", false, "make the repairs that do not need the cluster")
	cmd.Flags().BoolVar(&o.believe, "believe-files", false, "with --repair after losing the database, serve recovered "+
		"replicas if no better ones exist")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *checkOptions) run(_ context.Context, env *cmdutil.Env, args []string) error {
	if o.believe && !o.repair {
		return cmdutil.Usagef("--believe-files requires --repair")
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
	if o.InSync && report.Repaired.Rebuilt == 0 {
		report.Done = append(report.Done, "--believe-files had no effect, because no record was recreated; "+
			"to accept the files after an earlier repair, run cs-recover --believe-files")
	}
	if report.Check, err = checkStore(at, identity); err != nil {
		return err
	}
	if err := env.Show(report, report.text); err != nil {
		return err
	}
	switch {
	case report.Check.Damaged > 0:
		return cmdutil.Coded(cmdutil.ExitDamaged, fmt.Errorf("%s could not be repaired", english.Count(report.Check.Damaged, "problem")))
	case report.Check.Marked+report.Repaired.Rebuilt > 0:
		return cmdutil.Coded(cmdutil.ExitMarked,
			fmt.Errorf("the cluster must verify or rebuild %s; start the chunk server to complete the repair",
				english.Count(report.Check.Marked+report.Repaired.Rebuilt, "replica")))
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
			fmt.Errorf("found %s; mark corrupt replicas with --repair, then start the chunk server so that the cluster "+
				"rebuilds them", english.Count(report.Damaged+report.Marked, "problem")))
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
		return report, cmdutil.Coded(cmdutil.ExitDamaged, fmt.Errorf("%w; use --repair to recreate the database from the chunk files", err))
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
	_, err := fmt.Fprintf(w, "chunk server %d: %s (%d unverified), %s\n"+
		"blocks: %d with data, %d zero, %d lost\nproblems: %d damaged, %d marked for rebuild, %s in quarantine\n",
		r.Server, english.Count(r.Replicas, "replica"), r.Unverified, english.Count(r.Layers, "layer"),
		r.Blocks, r.Zeros, r.Lost, r.Damaged, r.Marked, english.Count(r.Aside, "file"))
	return err
}

// whileStopped calls do with the identity of a chunk server and the path of its store. The server
// cannot start meanwhile.
func whileStopped(dir string, do func(identity cs.Identity, at string) error) error {
	identity, err := cs.LoadIdentity(dir)
	if err != nil {
		return fmt.Errorf("%s is not a chunk server directory: %w", dir, err)
	}
	return cs.Stopped(dir, func(at string) error { return do(identity, at) })
}
