package scrub_test

import (
	"strings"
	"testing"

	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/cli/clitest"
	"pstorage/itest/harness/blockdata"
)

func TestTheCommandsLeadFromADivergedBlockToACleanScrub(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, data := clitest.OnCluster(t, 2), blockdata.Colliding(1, 4096)
	s.Must("create", "db", "-s", "1M", "--chunk-size", "1M", "--replicas", "2:2")
	client, err := s.Cluster.Admin.BlockClient()
	must(err)
	v, err := client.Open(t.Context(), "/db", blockstore.OpenOptions{})
	must(err)
	blocktest.Must(t, v, blocktest.Write(8192, data))
	must(client.Close())
	must(s.Cluster.Tamper(0, data, blockdata.Colliding(2, 4096)))

	var transcript strings.Builder
	for _, line := range []string{
		"scrub --status", "scrub --cancel", "scrub missing", "scrub --wait --status", "scrub db --wait", "divergence list --json",
		"divergence resolve db", "divergence resolve db --keep 7", "divergence resolve db --keep 1026",
		"divergence resolve db --keep 1026 --offset 8192 -y", "divergence list", "scrub --wait", "scrub --cancel", "scrub",
	} {
		s.Run("", strings.Fields(line)...).Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "session.txt", transcript.String())
}
