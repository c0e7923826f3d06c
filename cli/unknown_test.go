package cli_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestOfWhatIsNotThereTheCommandIsNamed(t *testing.T) {
	for line, want := range map[string]string{
		"creat x -s 1G":         `unknown command "creat"; did you mean create?`,
		"load-licence -p X":     "did you mean load-license?",
		"statt":                 "did you mean stat?",
		"craete x --size 1G":    "did you mean create?",
		"health":                "did you mean stat?",
		"config":                "did you mean get-config, set-config?",
		"iscsi lun-ad -t x -l1": "did you mean lun-add?",
		"snapshot delte x":      "did you mean delete?",
		"volume list":           `unknown command "volume"; did you mean ls?`,
		"volumes":               "did you mean ls?",
		"volume create x -s 1G": "did you mean create?",
		"volume rollback x@y":   "did you mean snapshot rollback?",
		"rollback x@y":          "did you mean snapshot rollback?",
		"restore":               "did you mean backup restore, trash restore?",
		"nothinglike -x":        `unknown command "nothinglike"` + "\n",
		"ls --recursve":         "did you mean --recursive?",
		"ls --nothinglike":      "unknown flag: --nothinglike\n",
		"ls -q":                 "unknown shorthand flag: 'q'",
		"-q creat":              "unknown shorthand flag: 'q'",
	} {
		if r := clitest.NewSession(t).Run("", strings.Fields(line)...); r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, want) {
			t.Errorf("%s: exit %d, %s; want %s", line, r.Code, r.Err, want)
		}
	}
}
