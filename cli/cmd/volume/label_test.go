package volume_test

import (
	"regexp"
	"strings"
	"testing"

	"pstorage/cli/clitest"
)

func TestLabelsLimitsAndPagesInTheTerminal(t *testing.T) {
	const id = "0b7cbb52-6f0c-4d4e-9c53-5d3f1c1f7a1"
	s := clitest.OnCluster(t, 0)
	var transcript strings.Builder
	for _, line := range []string{
		"mkdir vms --max-iops 1000 --burst-iops 5000 --max-bandwidth 100M",
		"create vms/a -s 1G --label env=test --label note=a,b=<c> --uuid " + id + "0",
		"create vms/a -s 1G --label note=a,b=<c> --label env=test --uuid " + id + "0",
		"create vms/a -s 2G --uuid " + id + "0",
		"create vms/b -s 1G --label env",
		"set-attr vms/a max-iops=none multi-attach=on",
		"set-attr vms/a max-bandwidth=100",
		"clone vms/a vms/b vms/c --size 2G --label env=prod",
		"clone vms/a vms/d --size 512M",
		"label vms/a owner=\u202eeve note-",
		"label vms/a owner",
		"label vms/a bad!=1",
		"label vms env=test",
		"label vms/z",
		"ls -R --label env --limit 2",
		"ls vms --label env --after vms/b",
		"ls vms --label env=test --label owner",
		"ls vms --after b",
		"ls --limit -1",
		"snapshot create vms/a@one --label keep=yes --uuid " + id + "1",
		"snapshot create vms/a@two --uuid " + id + "2",
		"label vms/a@two keep=no",
		"snapshot list --label keep=no",
		"snapshot list vms/a --limit 1",
		"snapshot info vms/a@two",
	} {
		s.Run("", strings.Fields(line)...).Record(&transcript, "pstorage "+strings.ReplaceAll(line, "\u202e", "<RLO>"))
	}
	text := regexp.MustCompile(`Exported as: \S+`).ReplaceAllString(transcript.String(), "Exported as: UUID")
	clitest.Golden(t, "labels.txt", regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`).ReplaceAllString(text, "YYYY-MM-DD hh:mm:ss"))
}
