package cs

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/host"
	"pstorage/cs"
	"pstorage/internal/english"
)

// journalFlags are the flags of configure-cs.
type journalFlags struct {
	dir     string
	add     string
	destroy bool
	lost    bool
	yes     bool
	sizeMB  int64
}

// journalReport describes a write journal after configure-cs.
type journalReport struct {
	Server     uint32 `json:"server"`
	Journal    string `json:"journal"`              // its folder; empty: none
	Size       int64  `json:"size"`                 // bytes
	Records    uint64 `json:"records"`              // to be applied by the next start
	Damage     string `json:"damage,omitempty"`     // why the journal cannot be used
	Incomplete int    `json:"incomplete,omitempty"` // replicas to be rebuilt
}

// ConfigureCommand returns `pstorage configure-cs`.
func ConfigureCommand(env *cmdutil.Env) *cobra.Command {
	var f journalFlags
	cmd := &cobra.Command{
		Use: "configure-cs -r DIR [-a PATH -s SIZE | -s SIZE | -d [--force]]", Short: "Add, resize or remove a chunk server's write journal",
		Long: `Show or change the write journal of a stopped chunk server. Before any change, pending journal
records are applied to the chunk files, so no data is lost.

  -a PATH -s SIZE   Create a journal in the directory PATH, preferably on an SSD.
  -s SIZE           Resize the journal.
  -d                Remove the journal. To move a journal, remove it and add a new one.
  (no flags)        Show the journal.

A chunk server does not start if its journal is lost, for example after an SSD failure. In that
case, discard the journal with -d --force. Unless the server was stopped cleanly, its replicas are
marked incomplete and rebuilt from other replicas.`,
		Example: "  pstorage -c pcs1 configure-cs -r /pstorage/pcs1-cs -a /ssd/pcs1-cs-journal -s 2048\n  pstorage -c pcs1 configure-cs -r /pstorage/pcs1-cs -d",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, args []string) error { return f.run(cmd, env, args) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&f.dir, "repository", "r", "", "chunk server's `DIR` (default: the only one on this host)")
	flags.StringVarP(&f.add, "add-journal", "a", "", "create a journal in the directory `PATH`")
	flags.Int64VarP(&f.sizeMB, "size", "s", 0, "journal `SIZE` in MiB (minimum 32)")
	flags.BoolVarP(&f.destroy, "destroy-journal", "d", false, "remove the journal")
	flags.BoolVar(&f.lost, "force", false, "with -d, discard a journal that can no longer be read")
	flags.BoolVarP(&f.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (f *journalFlags) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) error {
	if err := f.check(cmd.Flags().Changed("size")); err != nil {
		return err
	}
	dir, err := host.OwnDir(env, withoutData(f.dir), "cs")
	if err != nil {
		return err
	}
	f.dir = dir
	return configureCS(env, *f)
}

// withoutData returns the server's directory for DIR/data, as the guide names it, unless there is
// such a directory.
func withoutData(dir string) string {
	if filepath.Base(dir) != "data" || cmdutil.IsDir(dir) {
		return dir
	}
	above := filepath.Dir(filepath.Clean(dir))
	if _, err := cs.LoadIdentity(above); err != nil {
		return dir
	}
	return above
}

func (f journalFlags) check(sized bool) error {
	switch {
	case f.destroy && (f.add != "" || sized):
		return cmdutil.Usagef("-d cannot be combined with -a or -s")
	case f.lost && !f.destroy:
		return cmdutil.Usagef("--force requires -d")
	case f.add != "" && !sized:
		return cmdutil.Usagef("-a requires a journal size; specify it in MiB with -s SIZE")
	case sized:
		return checkJournalSize(f.sizeMB)
	}
	return nil
}

// checkJournal checks the journal's options for a new chunk server, and completes them.
func checkJournal(o *cs.CreateOptions, mb int64, sized bool) error {
	if (o.Journal != "") != sized {
		return cmdutil.Usagef("a write journal requires both -j PATH and -s SIZE")
	}
	if !sized {
		return nil
	}
	o.JournalSize = mb << 20
	return checkJournalSize(mb)
}

func checkJournalSize(mb int64) error {
	if mb < 0 || mb > 1<<22 {
		return cmdutil.Usagef("%d MiB is not a valid journal size", mb)
	}
	if err := cs.CheckJournalSize(mb << 20); err != nil {
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	return nil
}

func configureCS(env *cmdutil.Env, f journalFlags) (err error) {
	var identity cs.Identity
	err = whileStopped(f.dir, func(who cs.Identity, _ string) error { identity = who; return nil }) // fails before any question if the server runs
	if err != nil {
		return err
	}
	incomplete := 0
	switch {
	case f.lost:
		incomplete, err = loseJournal(env, f)
	case f.destroy:
		err = cs.DropJournal(f.dir)
	case f.add != "":
		err = cs.AddJournal(f.dir, f.add, f.sizeMB<<20)
	case f.sizeMB != 0:
		err = cs.ResizeJournal(f.dir, f.sizeMB<<20)
	}
	if err != nil {
		return daemon.ExplainJournal(f.dir, err)
	}
	info, err := cs.Journal(f.dir)
	if err != nil {
		return err
	}
	report := journalReport{Server: identity.Server, Incomplete: incomplete}
	if info != nil {
		report.Journal, report.Size, report.Records = info.Dir, info.Size, info.Records
		if info.Damage != nil {
			report.Damage = info.Damage.Error()
		}
	}
	return env.Show(report, report.text)
}

// errReadable means that the journal can be used, so that nothing needs to be given up.
var errReadable = errors.New("the write journal is readable and may hold the only copy of some writes; use -d without --force " +
	"to apply them before it is removed")

func loseJournal(env *cmdutil.Env, f journalFlags) (int, error) {
	if info, err := cs.Journal(f.dir); err != nil {
		return 0, err
	} else if info != nil && info.Damage == nil {
		return 0, cmdutil.Coded(cmdutil.ExitRefused, errReadable)
	}
	if !f.yes {
		question := "Writes that exist only in the journal will be lost on this server. The cluster rebuilds them from other " +
			"replicas. A volume that has none may lose flushed writes. Discard the journal?"
		if err := env.Confirm(question, "-y"); err != nil {
			return 0, err
		}
	}
	return cs.LoseJournal(f.dir)
}

func (r journalReport) text(w io.Writer) error {
	var err error
	switch {
	case r.Journal == "":
		_, err = fmt.Fprintf(w, "chunk server %d has no separate write journal\n", r.Server)
	case r.Damage != "":
		_, err = fmt.Fprintf(w, "chunk server %d cannot use its write journal in %s: %s\n", r.Server, r.Journal, r.Damage)
	default:
		_, err = fmt.Fprintf(w, "chunk server %d has a write journal of %s in %s, with %s pending\n",
			r.Server, size.Format(uint64(r.Size)), r.Journal, english.Count(r.Records, "record"))
	}
	if err == nil && r.Incomplete > 0 {
		_, err = fmt.Fprintf(w, "start the chunk server to rebuild %s\n", english.Count(r.Incomplete, "incomplete replica"))
	}
	return err
}
