package volume_test

import (
	"regexp"
	"strings"
	"testing"

	"pstorage/cli/clitest"
)

func TestDeferredDeletionInTheTerminal(t *testing.T) {
	const id = "0b7cbb52-6f0c-4d4e-9c53-5d3f1c1f7a10"
	s := clitest.OnCluster(t, 0)
	for _, line := range []string{"mkdir vms", "create vms/base -s 1G", "snapshot create vms/base@v1", "snapshot create vms/base@v2 --uuid " + id,
		"clone vms/base@v1 a b c d", "clone a e", "snapshot protect vms/base@v1"} {
		s.Must(strings.Fields(line)...)
	}
	var transcript strings.Builder
	for _, line := range []string{
		"ls --pending --json",
		"rm a -y",
		"rm vms/base --defer -y",
		"snapshot delete vms/base@v1 --defer -y",
		"snapshot unprotect vms/base@v1",
		"snapshot delete vms/base@v1 -y",
		"snapshot delete vms/base@v1 --defer -y",
		"rm a --defer -y",
		"ls --pending",
		"rm vms/base --keep-snapshots",
		"rm vms/base --keep-snapshots -y",
		"rm vms",
		"ls vms:base --pending --json",
		"snapshot list",
		"snapshot rollback " + id + " -y",
		"ls",
		"rm b c d e --defer -y",
		"ls --pending",
		"snapshot delete " + id + " -y",
		"ls --pending",
		"ls --pending --limit 1",
	} {
		s.Run("", strings.Fields(line)...).Record(&transcript, "pstorage "+line)
	}
	text := regexp.MustCompile(`\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d`).ReplaceAllString(transcript.String(), "YYYY-MM-DD hh:mm:ss")
	clitest.Golden(t, "pending.txt", regexp.MustCompile(`(_unix": )\d+`).ReplaceAllString(text, "${1}0"))
}

func TestRemovalByUUIDSparesAVolumeThatReusesTheName(t *testing.T) {
	const old, current = "0b7cbb52-6f0c-4d4e-9c53-5d3f1c1f7a10", "0b7cbb52-6f0c-4d4e-9c53-5d3f1c1f7a11"
	s := clitest.OnCluster(t, 0)
	var transcript strings.Builder
	for _, line := range []string{
		"create v -s 1G --uuid " + current,
		"rm v -y --if-uuid " + old,
		"rm v --force --if-uuid=",
		"rm v -y --if-uuid " + strings.ToUpper(current),
		"rm v -y --if-uuid " + current,
	} {
		s.Run("", strings.Fields(line)...).Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "remove-uuid.txt", transcript.String())
}
