package backup

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/backup/objects"
	"pstorage/cli/cmdutil"
	"pstorage/internal/smallfile"
)

// maxCAFile is the size of the largest file of certificates.
const maxCAFile = 1 << 20

var errNoRepository = cmdutil.Usagef("no repository specified; use --repo s3://BUCKET/PREFIX, or --repo DIRECTORY with a slash, such as ./backups")

// repositoryFlags say which repository a command uses.
type repositoryFlags struct {
	repo, passwordFile   string
	endpoint, region, ca string
	addressing, asOf     string
	bandwidth            uint64
}

func (f *repositoryFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.repo, "repo", "", "`REPOSITORY`: s3://BUCKET[/PREFIX], the path of a directory, or a registered name "+
		"(default: the only registered one)")
	flags.StringVar(&f.passwordFile, "password-file", "", "read the repository's password from `FILE`")
	flags.StringVar(&f.endpoint, "s3-endpoint", "", "`URL` of the S3 server (default: AWS_ENDPOINT_URL, otherwise Amazon S3)")
	flags.StringVar(&f.region, "s3-region", "", "`REGION` of the bucket (default: AWS_REGION)")
	flags.StringVar(&f.ca, "s3-ca", "", "`FILE` with the CA certificates of the S3 server")
	flags.StringVar(&f.addressing, "s3-addressing", "", "`STYLE` of the bucket's URL: path, virtual (BUCKET.HOST) or auto "+
		"(default: the AWS profile's addressing_style, otherwise auto)")
}

// addAsOf adds --as-of to a command that only reads the repository.
func (f *repositoryFlags) addAsOf(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.asOf, "as-of", "", "read a versioned bucket as it was at `TIME` (UTC), with the objects that were deleted or overwritten since")
}

// parseAsOf returns the zero time for an empty text.
func parseAsOf(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil && t.Unix() > 0 {
			return t, nil
		}
	}
	return time.Time{}, cmdutil.Usagef("invalid --as-of %q: use a time in UTC, such as \"2026-03-01 14:30\"", text)
}

// isLocation reports whether --repo is a location rather than a registered name.
func (f *repositoryFlags) isLocation() bool { return strings.ContainsAny(f.repo, `/\:`) }

// hasS3Options reports whether a flag is set that applies only to a bucket.
func (f *repositoryFlags) hasS3Options() bool { return f.endpoint+f.region+f.ca+f.addressing != "" }

func errNotBucket(l objects.Location) error {
	return cmdutil.Usagef("the S3 options do not apply to %q, which is not a bucket; specify the repository as s3://BUCKET/PREFIX", l)
}

// addLocation is add for a command that does not accept a registered name.
func (f *repositoryFlags) addLocation(cmd *cobra.Command) {
	f.add(cmd)
	cmd.Flags().Lookup("repo").Usage = "`LOCATION` of the repository: s3://BUCKET[/PREFIX] or the path of a directory"
}

// addBandwidth adds --bwlimit to a command that transfers data.
func (f *repositoryFlags) addBandwidth(cmd *cobra.Command) {
	cmdutil.BandwidthFlag(cmd, &f.bandwidth, "transfer at most `SIZE` bytes per second, such as 50M")
}

// options converts the flags, and reads the files that they name.
func (f *repositoryFlags) options(ctx context.Context, env *cmdutil.Env) (o admin.RepositoryOptions, err error) {
	if f.isLocation() {
		o, err = f.unregistered()
	} else {
		o, err = f.registered(ctx, env)
	}
	if o.Bandwidth = int64(f.bandwidth); err == nil {
		o.Location.AsOf, err = parseAsOf(f.asOf)
	}
	return o, err
}

// unregistered returns the options of the repository whose location the flags give.
func (f *repositoryFlags) unregistered() (o admin.RepositoryOptions, _ error) {
	if !f.isLocation() {
		return o, errNoRepository
	}
	if f.passwordFile == "" {
		return o, cmdutil.Usagef("no password specified; use --password-file FILE")
	}
	passwords, err := cmdutil.ReadPasswordFile(f.passwordFile)
	if err != nil {
		return o, err
	}
	o.Password = []byte(passwords[0])
	o.Location, err = f.location()
	return o, err
}

func (f *repositoryFlags) location() (l objects.Location, err error) {
	l = objects.Location{URL: f.repo, Endpoint: f.endpoint, Region: f.region, Addressing: f.addressing}
	if !l.IsS3() && f.hasS3Options() {
		return l, errNotBucket(l)
	}
	if f.ca != "" {
		if l.CA, err = smallfile.Read(f.ca, maxCAFile); err != nil {
			return l, err
		}
	}
	return l.WithEnvironment()
}

func (f *repositoryFlags) open(ctx context.Context, env *cmdutil.Env) (*admin.Repository, error) {
	o, err := f.options(ctx, env)
	if err != nil {
		return nil, err
	}
	return admin.OpenRepository(ctx, o)
}

// with calls use with the open repository, and with a context that a signal ends.
func (f *repositoryFlags) with(cmd *cobra.Command, env *cmdutil.Env, use func(context.Context, *admin.Repository) error) error {
	return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
		r, err := f.open(ctx, env)
		if err != nil {
			return err
		}
		return use(ctx, r)
	})
}

// clusterFlag adds --from-cluster.
func clusterFlag(cmd *cobra.Command, cluster *string) {
	cmd.Flags().StringVar(cluster, "from-cluster", "", "use only the backups of the `CLUSTER` with this name or ID")
}

func initCommand(env *cmdutil.Env) *cobra.Command {
	var f repositoryFlags
	cmd := &cobra.Command{
		Use: "init", Short: "Create a backup repository",
		Long: `Create a repository in a directory or in an existing S3 bucket. The password encrypts all backups.
It cannot be recovered, so keep a copy outside the cluster. This command needs no cluster.`,
		Example: `  pstorage backup init --repo /mnt/nfs/backups --password-file key
  pstorage backup init --repo s3://backups/pcs1 --s3-endpoint https://s3.example --password-file key`,
		Args: cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			o, err := f.unregistered()
			if err != nil {
				return err
			}
			r, err := admin.InitRepository(ctx, o)
			if err != nil {
				return err
			}
			if ambiguous := !o.Location.IsS3() && !filepath.IsAbs(f.repo) && !strings.HasPrefix(f.repo, "."); ambiguous {
				env.Warn([]string{r.String() + " is a directory on this host; for a bucket, use s3://BUCKET/PREFIX"})
			}
			return env.Print(map[string]string{"id": r.ID().String(), "location": r.String()},
				"created repository %s\nKeep a copy of the password outside the cluster. No backup can be restored without it.", r)
		}),
	}
	f.addLocation(cmd)
	return cmd
}
