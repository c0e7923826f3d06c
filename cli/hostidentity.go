package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/meta/discovery"
	"pstorage/meta/targetpb"
)

// hostIdentity is the identity of this machine in its clusters.
type hostIdentity struct {
	name  string // content of /etc/pstorage/host_id, or else the host's name
	shown string // the host's name
	id    string // created once, and independent of the name; empty: this user can neither read nor create it
	boot  string // changes with every boot; a copy of the machine has another one
}

const bootFile = "/proc/sys/kernel/random/boot_id"

// thisHost returns the identity of this machine.
func (a *app) thisHost() (m hostIdentity, err error) {
	if m.name, err = placeFrom("", a.layout().HostID()); err != nil {
		return m, err
	}
	if m.shown, err = os.Hostname(); m.name == "" { // even if it is localhost, since targets were registered under that
		m.name = m.shown
	}
	if m.name == "" {
		return m, err
	}
	if boot, err := os.ReadFile(bootFile); err == nil {
		m.boot = strings.TrimSpace(string(boot))
	}
	m.id, err = discovery.MachineID(a.layout())
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return m, nil
	}
	return m, err
}

// has reports whether a target is registered for this machine.
func (m hostIdentity) has(t *targetpb.Target) bool {
	return t.GetHost() != "" && m.as(t) == t.GetHost()
}

// as returns the name of a target's host if that is this machine, and another name otherwise.
func (m hostIdentity) as(t *targetpb.Target) string {
	switch t.GetHostId() {
	case "":
		return m.name
	case m.id:
		return t.GetHost()
	}
	return ""
}

// warnOfRefused lists the hosts that the cluster lets serve no targets, with the reasons.
func (a *app) warnOfRefused(hosts []*targetpb.RefusedHost) {
	for _, r := range hosts {
		fmt.Fprintf(a.err, "warning: host %s (%s) %s (%s)\n", r.GetHost().GetName(), r.GetHost().GetAddress(), r.GetWhat(), r.GetAdvice())
	}
}

func (a *app) hostIDCommand() *cobra.Command {
	var renew bool
	cmd := &cobra.Command{
		Use: "host-id", Short: "Show this machine's identity, or give a copied machine one of its own",
		Long: `Show the identity by which clusters know this machine, whatever its name and addresses are. iSCSI targets are registered under it. It is made once, and kept below /var/lib/pstorage.

A machine that was cloned has the identity of the original. While both live, the second that starts its target daemon serves no targets. --new gives this machine an identity
of its own; then restart its target daemon. Targets stay with the original.`,
		Example: "  pstorage host-id\n  pstorage host-id --new && systemctl restart pstorage-targetd    # on the copy",
		Args:    exactly(),
		RunE: func(*cobra.Command, []string) error {
			get := discovery.MachineID
			if renew {
				get = discovery.RenewMachineID
			}
			id, err := get(a.layout())
			if err != nil {
				return fmt.Errorf("this machine's identity: %w", err)
			}
			return a.show(map[string]string{"host_id": id}, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, id)
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&renew, "new", false, "make another identity")
	return cmd
}
