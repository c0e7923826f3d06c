package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
	"pstorage/meta/services/backups"
)

// passwordsDir has the passwords of removed repositories. It is outside the cluster's directories,
// which "host clean" deletes.
const passwordsDir = "removed-repositories"

type repoRemoval struct {
	yes          bool
	passwordFile string
}

func repoRemoveCommand(env *cmdutil.Env) *cobra.Command {
	var o repoRemoval
	cmd := &cobra.Command{
		Use: "remove NAME", Aliases: []string{"rm"}, Short: "Remove a repository from the cluster, and keep its backups",
		Long: `Make the cluster forget a repository that no schedule uses, including its password. The backups stay
in the store, but cannot be restored without the password. With --password-file, the command first
verifies your copy of it, and refuses if that is wrong.

Otherwise it asks for confirmation, or requires --yes without a terminal. It then saves the password
on this host, in /etc/pstorage/removed-repositories, or below ~/.local/share/pstorage if you cannot
write there.`,
		Example: "  pstorage -c pcs1 backup repo remove offsite --password-file key",
		Args:    cmdutil.Exactly("NAME"),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.passwordFile, "password-file", "", "remove the repository only if `FILE` has its password")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *repoRemoval) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	r, err := env.Admin().RegisteredRepository(ctx, args[0])
	if err != nil {
		return err
	}
	if len(r.Schedules) > 0 {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("repository %s is in use by backup schedule %s; remove the schedule first", r.Name, r.Schedules[0]))
	}
	password, err := o.otherCopy(ctx, env, r)
	if err == nil {
		err = env.Admin().CheckPasswordCopy(ctx, r.Name, password)
	}
	if err != nil && !errors.Is(err, backups.ErrSecretsLost) { // then the cluster has no copy to lose
		return err
	}
	if err = env.Admin().Unregister(ctx, args[0]); err == nil && !r.LockedUntil.IsZero() {
		env.Warn([]string{"the cluster no longer renews the repository's object locks, which end at " + r.LockedUntil.UTC().Format(time.DateTime) +
			` UTC; run "pstorage backup renew-locks" to extend them`})
	}
	return env.Done(err, "removed repository %s", r.Name)
}

// otherCopy reads the password from the administrator's file, or else from one that it creates.
func (o *repoRemoval) otherCopy(ctx context.Context, env *cmdutil.Env, r views.RegisteredRepository) ([]byte, error) {
	if o.passwordFile != "" {
		passwords, err := cmdutil.ReadPasswordFile(o.passwordFile)
		if err != nil {
			return nil, err
		}
		return []byte(passwords[0]), nil
	}
	if !o.yes {
		err := env.Confirm("No backup in "+views.Printable(r.Location)+" can be restored without the password, so it will be saved in a file on this host.\n"+
			"To verify your own copy instead, use --password-file.\nRemove repository "+r.Name+" from the cluster?", "--yes")
		if err != nil {
			return nil, err
		}
	}
	stored, err := env.Admin().Registration(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	path, err := savePassword(env, filepath.Base(stored.Name+"-"+stored.ID+".password"), stored.Password)
	if err != nil {
		return nil, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("repository %s was not removed, because the cluster may have the last copy of its "+
			"password, and that cannot be saved: %w; verify your own copy with --password-file", r.Name, err))
	}
	env.Warn([]string{"the password of " + views.Printable(r.Location) + " was saved in " + path +
		"; delete that file once you are sure that another copy exists"})
	return smallfile.Read(path, smallfile.DefaultLimit)
}

func savePassword(env *cmdutil.Env, name string, password []byte) (path string, _ error) {
	saveIn := func(parent string) error {
		path = filepath.Join(parent, passwordsDir, name)
		if err := cmdutil.MakeDir(filepath.Dir(path)); err != nil {
			return err
		}
		return errors.Join(smallfile.Replace(path, password, 0o600), smallfile.SyncDir(parent))
	}
	etc := filepath.Join(discovery.Paths(env.Root(), "").Root, "etc/pstorage")
	err := os.MkdirAll(etc, 0o755)
	if err == nil {
		err = saveIn(etc)
	}
	if home, unknown := env.DataHome(); unknown == nil && (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)) {
		err = saveIn(home)
	}
	return path, err
}
