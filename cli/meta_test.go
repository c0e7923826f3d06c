package cli

import (
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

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
	host, port, err := net.SplitHostPort(server.ClientAddr())
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	run := func(line string) (int, string) {
		var said strings.Builder
		a := &app{in: strings.NewReader(""), out: io.Discard, err: &said, env: func(string) string { return t.TempDir() }, connect: connectMeta, connectTargets: connectTargets, askNetworks: askNetworks}
		return a.run(t.Context(), strings.Fields("-b "+net.JoinHostPort(host, strconv.Itoa(n-1))+" "+line)), said.String()
	}
	if code, said := run("-c pcs2 create demo -s 1G"); code != exitOK {
		t.Fatal(code, said)
	}
	for _, line := range []string{"rm demo --yes", "ls", "iscsi list", "rm-cs -f 1025", "targetd --nbd= --iscsi="} {
		if code, said := run("-c pcs1 " + line); code != exitUsage || !strings.Contains(said, "is of cluster pcs2, not of pcs1") {
			t.Errorf("%s: exit %d, %s", line, code, said)
		}
	}
	if code, said := run("-c pcs2 rm demo --yes"); code != exitOK {
		t.Errorf("the volume is gone: exit %d, %s", code, said)
	}
}
