package data

import (
	"context"
	"fmt"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/workload"
)

// power runs a whole cluster in a guest, and cuts the guest's power.
func (j *runner) power(ctx context.Context) (string, error) {
	if err := trial.GuestImage(ctx); err != nil {
		return "", err
	}
	found, err := workload.PowerCut(ctx, j.Binary, trial.GuestDir, j.Dir, j.Cuts, j.Seed, func(line string) { fmt.Println("      " + line) })
	return fmt.Sprintf("all replicas' power cut %d times during writes, everything flushed was there; %d replicas of %d chunks are identical",
		j.Cuts, found.Replicas, found.Layers), err
}
