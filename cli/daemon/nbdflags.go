package daemon

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/target/nbd"
)

// NBDFlags say at which addresses NBD is served, and how it is encrypted.
type NBDFlags struct {
	Addresses    []string
	tls          string
	certificates string
	anonymous    bool
	only         bool
	group        string
}

// Add adds the flags, with default addresses.
func (f *NBDFlags) Add(cmd *cobra.Command, addresses ...string) {
	flags := cmd.Flags()
	flags.StringSliceVar(&f.Addresses, "nbd", addresses, "serve NBD at `ADDR`, a comma-separated list of HOST:PORT or "+
		"unix:PATH; an empty value disables NBD")
	flags.StringVar(&f.tls, "nbd-tls", "off", "TLS `MODE` for NBD: off, allow or require")
	flags.StringVar(&f.certificates, "nbd-tls-certificates", "",
		"`DIR` that contains server-cert.pem, server-key.pem and ca-cert.pem (the CA for client certificates)")
	flags.BoolVar(&f.anonymous, "nbd-tls-anonymous", false, "accept TLS clients that have no certificate")
}

// addExports adds the flags for the front ends of a cluster.
func (f *NBDFlags) addExports(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.only, "nbd-only-exports", false, "serve over NBD only the exports created with \"pstorage nbd export\"")
	cmd.Flags().StringVar(&f.group, "nbd-socket-group", "", "let the members of `GROUP` connect to the Unix sockets of NBD")
}

// tlsModes are the values of --nbd-tls.
var tlsModes = []string{nbd.TLSOff: "off", nbd.TLSAllow: "allow", nbd.TLSRequire: "require"}

// Check checks the flags before anything is created. Addresses other than loopback require that
// clients are authenticated.
func (f *NBDFlags) Check(env *cmdutil.Env) (t nbd.TLS, err error) {
	mode := slices.Index(tlsModes, f.tls)
	switch {
	case mode < 0:
		return t, cmdutil.Usagef("--nbd-tls %s: must be one of %s", f.tls, strings.Join(tlsModes, ", "))
	case mode > 0 && f.certificates == "":
		return t, cmdutil.Usagef("--nbd-tls %s requires --nbd-tls-certificates", f.tls)
	case mode == 0 && (f.certificates != "" || f.anonymous):
		return t, cmdutil.Usagef("--nbd-tls-certificates and --nbd-tls-anonymous apply only with --nbd-tls allow or --nbd-tls require")
	}
	if t.Mode = nbd.TLSMode(mode); mode > 0 {
		if t.Config, err = nbd.Certificates(f.certificates, f.anonymous); err != nil {
			return t, err
		}
	}
	for _, address := range f.Addresses {
		if strings.HasPrefix(address, "unix:") || address == "" {
			continue
		}
		if err := cmdutil.CheckAddress(address, env.Insecure || t.Authenticates()); errors.Is(err, cmdutil.ErrNotLoopback) {
			return t, cmdutil.Usagef("%w; to authenticate clients instead, use --nbd-tls require with client certificates", err)
		} else if err != nil {
			return t, cmdutil.Coded(cmdutil.ExitUsage, err)
		}
	}
	return t, nil
}
