package license

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/meta/license"
)

// licenseFlags are the terms of a license, as a provider types them.
type licenseFlags struct {
	license.Terms
	start, expires, capacity string
	grace                    time.Duration
}

type signOptions struct {
	f       licenseFlags
	keyFile string
	newKey  bool
}

// SignCommand returns `pstorage sign-license`.
func SignCommand(env *cmdutil.Env) *cobra.Command {
	var o signOptions
	cmd := &cobra.Command{
		Use: "sign-license KEY_NUMBER --key FILE [--new-key] [TERMS]", Short: "Issue a license as a provider",
		Long: `Sign a license with the provider's key and print it. Any term that you do not specify is unlimited.
This command does not need a cluster.

To support update-license, publish the license on a web server as licenses/KEY_NUMBER, and specify
that server with --server.`,
		Example: `  pstorage sign-license PCSS.00000001.0000 --key provider.pem --new-key \
      --hwid 3F96.DFF2.EAF6.CE86.DD49.786C.DC01.3D53 --capacity 500T \
      --expires 2027-12-31 > pcsLicense`,
		Args: cmdutil.Exactly("KEY_NUMBER"),
		RunE: env.RunE(o.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&o.keyFile, "key", "", "`FILE` that contains the provider's Ed25519 key")
	flags.BoolVar(&o.newKey, "new-key", false, "generate the key if the file does not exist")
	flags.StringVar(&o.f.HWID, "hwid", "", "restrict the license to the cluster with this `HWID` (see stat --license-hwid)")
	flags.StringVar(&o.f.Server, "server", "", "`SERVER` that update-license contacts, as HOST[:PORT] or a URL")
	flags.StringVar(&o.f.start, "start", "", "first valid `DATE` in UTC, such as 2027-01-31")
	flags.StringVar(&o.f.expires, "expires", "", "last valid `DATE` in UTC")
	flags.DurationVar(&o.f.grace, "grace-period", 7*24*time.Hour, "`TIME` for which the license remains usable after it expires")
	flags.StringVar(&o.f.capacity, "capacity", "", "maximum total `SIZE` of all chunks, not counting additional replicas")
	flags.Uint32Var(&o.f.GraceCapacity, "grace-capacity", 5, "`PERCENT` by which the capacity may be exceeded")
	flags.Uint32Var(&o.f.Replicas, "replicas", 0, "allow a maximum of `N` replicas per volume")
	flags.BoolVar(&o.f.Snapshots, "snapshots", true, "allow snapshots")
	flags.BoolVar(&o.f.AutoRecovery, "autorecovery", true, "allow automatic rebuilds when a chunk server is offline")
	flags.BoolVar(&o.f.AutoRebalance, "autorebalance", true, "allow automatic rebalancing")
	return cmd
}

func (o *signOptions) run(_ context.Context, env *cmdutil.Env, args []string) error {
	terms, err := o.f.terms(args[0], time.Now())
	if err != nil {
		return err
	}
	l, err := signLicense(terms, o.keyFile, o.newKey)
	if err != nil {
		return err
	}
	return env.Print(map[string]string{"text": l.Text, "provider_fingerprint": l.Fingerprint()}, "%s", l.Text)
}

func (f *licenseFlags) terms(keyNumber string, now time.Time) (t license.Terms, err error) {
	t = f.Terms
	t.KeyNumber, t.HWID, t.Issued = keyNumber, strings.ToUpper(t.HWID), now.UTC()
	if f.grace < 0 {
		return t, cmdutil.Usagef("--grace-period %v: must not be negative", f.grace)
	}
	t.GracePeriod = uint64(f.grace / time.Second)
	if t.Start, err = licenseDate("start", f.start, 0); err != nil {
		return t, err
	}
	if t.Expiration, err = licenseDate("expires", f.expires, 24*time.Hour-time.Second); err != nil || f.capacity == "" {
		return t, err
	}
	bytes, err := size.Parse(f.capacity)
	if err != nil || bytes == 0 || bytes%license.GB != 0 {
		return t, cmdutil.Usagef("--capacity %q: must be a whole number of GiB, such as 500G or 2T", f.capacity)
	}
	t.Capacity = bytes / license.GB
	return t, nil
}

// licenseDate returns a time of the day that a flag names; zero if it names none.
func licenseDate(flag, text string, timeOfDay time.Duration) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	day, err := time.Parse(time.DateOnly, text)
	if err != nil {
		return day, cmdutil.Usagef("--%s %q: must be a date, such as 2027-01-31", flag, text)
	}
	return day.Add(timeOfDay), nil
}

func signLicense(terms license.Terms, keyFile string, newKey bool) (*license.License, error) {
	if keyFile == "" {
		return nil, cmdutil.Usagef("--key FILE is required; add --new-key to generate the key")
	}
	if newKey {
		if err := license.CreateKey(keyFile); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	key, err := license.ReadKey(keyFile)
	if err != nil {
		return nil, cmdutil.Usagef("--key: %w (use --new-key to generate a key in a new file)", err)
	}
	l, err := license.Sign(terms, key)
	if err != nil {
		return nil, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	return l, nil
}
