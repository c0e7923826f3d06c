package cmdutil_test

import (
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"pstorage/cli"
	"pstorage/cli/cmdutil"
	"pstorage/meta"
)

// Two clusters may have volumes of the same name.
func TestACommandForOneClusterDoesNothingToAnother(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mds")
	if err := meta.Create(dir, meta.CreateOptions{Cluster: "pcs2", Address: "127.0.0.1:0"}); err != nil {
		t.Fatal(err)
	}
	server, err := meta.Start(t.Context(), meta.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	address, port, err := net.SplitHostPort(server.ClientAddr())
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	run := func(line string) (int, string) {
		var said strings.Builder
		env := &cmdutil.Env{In: strings.NewReader(""), Out: io.Discard, Err: &said, Getenv: func(string) string { return t.TempDir() }}
		return cli.Run(t.Context(), env, strings.Fields("-b "+net.JoinHostPort(address, strconv.Itoa(n-1))+" "+line)), said.String()
	}
	if code, said := run("-c pcs2 create demo -s 1G"); code != cmdutil.ExitOK {
		t.Fatal(code, said)
	}
	for _, line := range []string{"rm demo --yes", "ls", "iscsi list", "rm-cs -f 1025", "targetd --nbd= --iscsi="} {
		if code, said := run("-c pcs1 " + line); code != cmdutil.ExitUsage || !strings.Contains(said, "belongs to cluster pcs2, not pcs1") {
			t.Errorf("%s: exit %d, %s", line, code, said)
		}
	}
	if code, said := run("-c pcs2 rm demo --yes"); code != cmdutil.ExitOK {
		t.Errorf("the volume is gone: exit %d, %s", code, said)
	}
}
