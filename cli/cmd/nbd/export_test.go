package nbd_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
)

func TestNBDExportsInTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "10G")
	s.Run("", "create", "db/data", "-s", "1T")
	s.Run("", "snapshot", "create", "db/data", "--name", "nightly", "-u", clitest.GuideFirst)
	s.Run("", "snapshot", "create", "db/data", "-u", clitest.GuideSecond)
	var transcript strings.Builder
	for _, line := range []string{
		"nbd exports",
		"nbd export demo --to cert:guest1",
		"nbd export db/data@nightly --as backup --to 10.0.0.7,unix --on host2",
		"nbd export db/data@" + clitest.GuideSecond,
		"nbd export db/data --as backup",
		"nbd export demo --read-only",
		"nbd export demo@none",
		"nbd export nowhere",
		"nbd export demo --to everybody",
		"nbd export",
		"nbd exports",
		"nbd exports --json",
		"nbd unexport backup",
		"nbd unexport backup",
		"nbd unexport",
		"nbd export demo --as again",
		"nbd unexport again",
		"nbd unexport demo",
		"nbd exports",
	} {
		r := s.Run("", strings.Fields(line)...)
		r.Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "nbd-exports.txt", transcript.String())
}
