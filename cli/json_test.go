package cli_test

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

// diagnostics parses standard error, which must consist of one JSON object per line.
func diagnostics(t *testing.T, r clitest.Result) (all []cmdutil.Diagnostic) {
	t.Helper()
	for line := range strings.Lines(r.Err) {
		var d cmdutil.Diagnostic
		if err := json.Unmarshal([]byte(line), &d); err != nil || d.Level == "" || d.Message == "" {
			t.Fatalf("line %q: %v", line, err)
		}
		all = append(all, d)
	}
	return all
}

func TestWithJSONAnErrorIsOneObjectOnStandardError(t *testing.T) {
	s := clitest.NewSession(t)
	s.Must("create", "there", "-s", "1G")
	check := func(line string, want admin.Code) {
		t.Helper()
		args := strings.Fields(line)
		r := s.Run("", args...)
		all := diagnostics(t, r)
		first := slices.IndexFunc(all, func(d cmdutil.Diagnostic) bool { return d.Code != "" })
		if first < 0 || first != len(all)-1 || all[first].Code != want || all[first].ExitCode != r.Code || r.Out != "" {
			t.Errorf("%s: %+v, want code %s", line, r, want)
		}
		plain := s.Run("", slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--json") })...)
		if plain.Code != r.Code || strings.HasPrefix(plain.Err, "{") {
			t.Errorf("%s: exit %d, but without --json: %+v", line, r.Code, plain)
		}
	}
	for line, want := range map[string]admin.Code{
		"nonsense --json":                       admin.Invalid,
		"creat x -s 1G --json":                  admin.Invalid,
		"ls --nonsense --json":                  admin.Invalid,
		"ls --timeout 5 --json=true":            admin.Invalid,
		"--json create":                         admin.Invalid,
		"--json iscsi nonsense":                 admin.Invalid,
		"get-attr missing --json":               admin.NotFound,
		"create there -s 1G --json":             admin.Exists,
		"rm there --json":                       admin.Refused,
		"cs-check --json " + s.Root + "/absent": admin.Failed,
		"--json ploop nonsense":                 admin.Failed,
	} {
		check(line, want)
	}
	s.Meta.Err = status.Error(codes.Unavailable, "no leader")
	check("ls --json", admin.Unavailable)
	check("stat --check --json there", admin.Invalid) // its exit code 3 does not mean not_found
}

func TestWithJSONWarningsAreObjectsToo(t *testing.T) {
	s := clitest.NewSession(t)
	r := s.Run("", "make-cs", "-c", "pcs1", "-S", "-t", "9", "-r", filepath.Join(s.Root, "cs"), "--json")
	if all := diagnostics(t, r); len(all) != 2 || all[0].Level != "warning" || !strings.HasPrefix(all[0].Message, "-S ") || all[1].Level != "error" {
		t.Errorf("%+v", all)
	}
}

func TestWithJSONLogRecordsAreObjectsToo(t *testing.T) {
	var stderr strings.Builder
	env := &cmdutil.Env{Err: &stderr, JSON: true, LogLevel: "info"}
	env.GuardOutput()
	log, err := env.Logger()
	if err != nil {
		t.Fatal(err)
	}
	log.Warn("two\nlines", "volume", "db")
	if all := diagnostics(t, clitest.Result{Err: stderr.String()}); !slices.Equal(all, []cmdutil.Diagnostic{{Level: "warning", Message: "two\nlines"}}) {
		t.Errorf("%+v", all)
	}
}
