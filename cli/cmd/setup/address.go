package setup

import (
	"context"
	"errors"
	"net"
	"strconv"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

// firstAddress returns the address of a new cluster's metadata server: the given one, or this
// host's address in the back network, or its main address.
func firstAddress(given string, t networks.Texts) (string, error) {
	here, err := admin.ParseNetworks(t)
	if err != nil {
		return "", err
	}
	if given == "" && here.Back.IsSet() {
		return here.OnBack(strconv.Itoa(discovery.DefaultPort))
	}
	if given == "" {
		ip, err := here.Chooser.Main()
		switch {
		case errors.Is(err, networks.ErrNone):
			return "", cmdutil.Usagef("%v; configure one, or use -a 127.0.0.1 for a test", err)
		case err != nil:
			return "", cmdutil.Usagef("%v; select the one for cluster traffic with -a", err)
		}
		given = ip.String()
	}
	address, err := ownAddress(given)
	if err != nil {
		return "", err
	}
	return address, here.CheckBack(address)
}

// ownAddress returns HOST[:PORT] with a port, if other hosts could be told to use it.
func ownAddress(given string) (string, error) {
	address, err := host.OwnAddress(given, discovery.DefaultPort)
	if err != nil {
		return "", err
	}
	name, _, _ := net.SplitHostPort(address)
	if net.ParseIP(name).IsUnspecified() || host.NotLocal(address) {
		return "", cmdutil.Usagef("%s is not an address of this host; specify one with -a", name)
	}
	return address, nil
}

// chooseAddress determines the address of a joining host, unless one was given. The cluster names
// its networks only to hosts that it has authenticated, so until then the choice is provisional.
func (j *joiner) chooseAddress(ctx context.Context, authenticated bool) error {
	var t networks.Texts
	if authenticated {
		now, err := j.env.Admin().Networks(ctx, j.env.Timeout)
		if err != nil {
			return err
		}
		t = now.Texts
	}
	here, err := host.Networks(j.env.Layout(), t)
	if err != nil {
		return err
	}
	chosen := j.options.address
	if chosen == "" {
		ip, err := here.Chooser.Towards(here.Back, []string{j.server})
		if errors.Is(err, networks.ErrSeveral) {
			return cmdutil.Usagef("%w; select one with -a", err)
		} else if err != nil {
			return cmdutil.Coded(cmdutil.ExitUsage, err)
		}
		chosen = ip.String()
	}
	if j.address, err = ownAddress(chosen); err != nil {
		return err
	}
	return here.CheckBack(j.address)
}

// keepAddress stores the choice for the host's further servers and its front ends.
func (j *joiner) keepAddress() error { return host.SelectAddress(j.env.Layout(), j.address) }

// keepingAddress has the plan of an authenticated host begin with keepAddress.
func (j *joiner) keepingAddress(steps plan.Plan) (plan.Plan, error) {
	if !j.authenticated || j.plan.DryRun {
		return steps, nil
	}
	if len(steps) == 0 {
		return nil, j.keepAddress()
	}
	run := steps[0].Run
	steps[0].Run = func(ctx context.Context, progress plan.Progress) error {
		if err := j.keepAddress(); err != nil {
			return err
		}
		return run(ctx, progress)
	}
	return steps, nil
}
