package backup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/smallfile"
)

const appendOnlyUsage = "never delete from the repository: disables the schedules' retention and pruning"

// registered returns the options of the registered repository that the flags name, or of the only
// one.
func (f *repositoryFlags) registered(ctx context.Context, env *cmdutil.Env) (none admin.RepositoryOptions, _ error) {
	if f.passwordFile != "" || f.hasS3Options() {
		if f.repo == "" {
			return none, errNoRepository
		}
		return none, cmdutil.Usagef("--password-file and the S3 options do not apply to a registered repository; "+
			"if %q is a directory, write it with a slash, such as ./backups", f.repo)
	}
	r, err := env.Admin().Registration(ctx, f.repo)
	if code := admin.CodeOf(err); code == admin.NotFound || code == admin.Unavailable {
		return none, fmt.Errorf("%w\nFor a repository that is not registered, use --repo s3://BUCKET/PREFIX or --repo ./DIRECTORY", err)
	} else if err != nil {
		return none, err
	}
	return r.RepositoryOptions, nil
}

func repoCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "repo", Short: "Register backup repositories in the cluster",
		Long: `Register repositories by name. The cluster stores the location, the S3 credentials and the password,
and gives the secrets only to hosts with the admin role. Schedules need a registered repository.
Other commands accept its name as --repo, and need no --repo if only one is registered.`,
		Example: "  pstorage -c pcs1 backup repo add offsite --repo s3://backups/pcs1 --password-file key",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(repoAddCommand(env), repoListCommand(env), repoSetCommand(env), repoRemoveCommand(env))
	return cmd
}

func repoAddCommand(env *cmdutil.Env) *cobra.Command {
	var f repositoryFlags
	var appendOnly bool
	cmd := &cobra.Command{
		Use: "add NAME --repo LOCATION --password-file FILE", Short: "Register a repository",
		Long: `Register a repository that "backup init" has created. The command opens it to verify the password
and the S3 credentials, which it reads from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. A directory
must be mounted at the same path on every host that runs targetd.

Keep a copy of the password outside the cluster. No command shows it, and it is lost with the
cluster, which is when you need the backups.`,
		Example: `  pstorage -c pcs1 backup repo add offsite --repo s3://backups/pcs1 --password-file key
  pstorage -c pcs1 backup repo add nas --repo /mnt/nfs/backups --password-file key`,
		Args: cmdutil.Exactly("NAME"),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			o, err := f.unregistered()
			if err != nil {
				return err
			}
			o.Name = args[0]
			r, err := env.Admin().Register(ctx, admin.Registration{RepositoryOptions: o, AppendOnly: appendOnly, SessionExpires: sessionEnd(o.Location)})
			return env.Result(r, err, "registered %s as %s\nKeep a copy of the password outside the cluster. "+
				"If the cluster is lost, no backup can be restored without it.", r.Location, r.Name)
		}),
	}
	f.addLocation(cmd)
	cmd.Flags().BoolVar(&appendOnly, "append-only", false, appendOnlyUsage)
	return cmd
}

func repoListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the registered repositories",
		Long:    "List the registered repositories. The command shows no secrets and does not contact the stores.",
		Example: "  pstorage -c pcs1 backup repo list",
		Args:    cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			all, err := env.Admin().Repositories(ctx)
			return cmdutil.Show(env, all, err, print.RepositoryTable)
		}),
	}
}

// repoChanges are the flags of "repo set".
type repoChanges struct {
	repositoryFlags
	credentials, appendOnly, noObjectLock, yes bool
}

func repoSetCommand(env *cmdutil.Env) *cobra.Command {
	var f repoChanges
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Change a registered repository or rotate its credentials",
		Long: `Change the specified settings of a registered repository. The command opens the repository with the
new settings before it stores them. A new location must hold the same repository. Running backups
finish with the old credentials, and failed ones are retried at once.`,
		Example: `  pstorage -c pcs1 backup repo set offsite --s3-credentials
  pstorage -c pcs1 backup repo set offsite --append-only=false`,
		Args: cmdutil.Exactly("NAME"),
	}
	cmd.RunE = env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
		if cmd.Flags().Changed("append-only") && !f.appendOnly {
			plan, err := env.Admin().PlanEndAppendOnly(ctx, args[0])
			if err == nil {
				err = env.ConfirmExpiry(plan, f.yes)
			}
			if err != nil {
				return err
			}
		}
		r, err := f.apply(ctx, env.Admin(), args[0], cmd.Flags().Changed)
		return env.Result(r, err, "changed repository %s", r.Name)
	})
	f.addLocation(cmd)
	cmd.Flags().BoolVar(&f.credentials, "s3-credentials", false, "replace the S3 credentials with those in the environment or the AWS profile")
	cmd.Flags().BoolVar(&f.appendOnly, "append-only", false, appendOnlyUsage)
	cmd.Flags().BoolVar(&f.noObjectLock, "no-object-lock", false, "the bucket is not meant to lock objects: ends the warning backup-not-locked")
	cmdutil.ExpiryFlag(cmd, &f.yes)
	return cmd
}

func (f *repoChanges) apply(ctx context.Context, c *admin.Client, name string, changed func(flag string) bool) (none views.RegisteredRepository, _ error) {
	changesS3 := f.credentials || slices.ContainsFunc([]string{"s3-endpoint", "s3-region", "s3-ca", "s3-addressing"}, changed)
	if f.repo+f.passwordFile == "" && !changesS3 && !changed("no-object-lock") {
		if !changed("append-only") {
			return none, cmdutil.Usagef("specify a setting to change, such as --s3-credentials")
		}
		return c.SetAppendOnly(ctx, name, f.appendOnly)
	}
	r, err := c.Registration(ctx, name)
	if err != nil {
		return none, err
	}
	if changed("append-only") {
		r.AppendOnly = f.appendOnly
	}
	if changed("no-object-lock") {
		r.NoObjectLock = f.noObjectLock
	}
	if f.passwordFile != "" {
		passwords, err := cmdutil.ReadPasswordFile(f.passwordFile)
		if err != nil {
			return none, err
		}
		r.Password = []byte(passwords[0])
	}
	if err := f.changeLocation(&r.Location, changed); err != nil {
		return none, err
	}
	if f.credentials {
		r.SessionExpires = sessionEnd(r.Location)
	}
	return c.Register(ctx, *r)
}

// sessionEnd returns the Unix time at which a session token from the environment ends, or 0. The
// token itself does not tell, but "aws configure export-credentials" exports the time with it.
func sessionEnd(l objects.Location) int64 {
	end, err := time.Parse(time.RFC3339, os.Getenv("AWS_CREDENTIAL_EXPIRATION"))
	if err != nil || l.SessionToken == "" || l.SessionToken != os.Getenv("AWS_SESSION_TOKEN") {
		return 0
	}
	return end.Unix()
}

// changeLocation takes only the credentials from the environment, and only on request.
func (f *repoChanges) changeLocation(l *objects.Location, changed func(flag string) bool) (err error) {
	if l.URL = cmp.Or(f.repo, l.URL); !l.IsS3() {
		if *l = (objects.Location{URL: l.URL}); f.hasS3Options() {
			return errNotBucket(*l)
		}
	}
	if changed("s3-addressing") {
		l.Addressing = f.addressing
	}
	if changed("s3-endpoint") {
		l.Endpoint = f.endpoint
	}
	if changed("s3-region") {
		l.Region = f.region
	}
	if changed("s3-ca") {
		l.CA = nil
	}
	if f.ca != "" {
		l.CA, err = smallfile.Read(f.ca, maxCAFile)
	}
	if err != nil || !f.credentials {
		return err
	}
	if !l.IsS3() {
		return cmdutil.Usagef("%s is a directory and has no S3 credentials", l)
	}
	found, err := objects.Location{URL: l.URL}.WithEnvironment()
	l.AccessKey, l.SecretKey, l.SessionToken = found.AccessKey, found.SecretKey, found.SessionToken
	return err
}
