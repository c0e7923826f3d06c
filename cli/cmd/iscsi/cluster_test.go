package iscsi_test

import (
	"context"
	"io"
	"os"
	"slices"
	"testing"

	"pstorage/admin"
	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

func TestAnNQNIsLookedUpInTheHostsOnlyCluster(t *testing.T) {
	s := clitest.OnHost(t)
	s.Run("", "nvme", "create", "-n", "san", "-a", "192.168.10.101")
	if err := os.MkdirAll(discovery.Paths(s.Root, "only").Etc, 0o700); err != nil {
		t.Fatal(err)
	}
	env := &cmdutil.Env{Out: io.Discard, Err: io.Discard}
	env.Getenv = func(name string) string { return map[string]string{"PSTORAGE_ROOT": s.Root}[name] }
	env.Answers = func(context.Context, string) bool { return false }
	env.Networks = func() networks.Texts { return networks.Texts{} }
	var asked []string
	env.Dial = func(...client.Option) (*admin.Conn, error) {
		asked = append(asked, env.Cluster)
		return &admin.Conn{Meta: s.Meta, Targets: s.Targets}, nil
	}
	code := cli.Run(t.Context(), env, []string{"iscsi", "set", "-t", "nqn.2014-04.com.pstorage:san", "--comment", "c"})
	if code != 0 || !slices.Equal(asked, []string{"only"}) {
		t.Errorf("exit %d after asking the clusters %q", code, asked)
	}
}
