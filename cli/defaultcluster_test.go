package cli_test

import (
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestAHostOfOneClusterNeedsNoName(t *testing.T) {
	s := clitest.NewSession(t)
	check := func(line string, code int, want string) {
		t.Helper()
		if r := s.Run("", strings.Fields(line)...); r.Code != code || !strings.Contains(r.Out+r.Err, want) {
			t.Errorf("%s: %+v, want exit %d and %q", line, r, code, want)
		}
	}
	check("list-services", cmdutil.ExitUsage, "no cluster specified")
	s.Put("etc/pstorage/clusters/pcs1/services.list", "cs 1025 /first\n")
	check("list-services", cmdutil.ExitOK, "/first")
	check("list-services -b 127.0.0.9", cmdutil.ExitUsage, "no cluster specified")
	check("make-mds -I -r "+filepath.Join(s.Root, "mds"), cmdutil.ExitUsage, "no cluster specified")

	s.There = "127.0.0.1:2511" // pstorage up
	check("ls", cmdutil.ExitOK, "using the cluster at 127.0.0.1:2510, not pcs1")
	s.Put("etc/pstorage/clusters/pcs1/bs.list", "127.0.0.1\n")
	check("list-services", cmdutil.ExitOK, "/first")

	s.There = ""
	s.Put("etc/pstorage/clusters/pcs2/services.list", "cs 1025 /second\n")
	for _, line := range []string{"list-services", "ls", "stat", "iscsi list"} {
		check(line, cmdutil.ExitUsage, "several clusters (pcs1, pcs2)")
	}
	check("list-services -c pcs2", cmdutil.ExitOK, "/second")
	check("host-id", cmdutil.ExitOK, "")
}
