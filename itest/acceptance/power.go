package main

import (
	"context"
	"fmt"

	"pstorage/itest/harness/workload"
)

// guestFolder has the guest's scripts.
const guestFolder = "itest/acceptance/guest"

// power runs a whole cluster in a guest, and cuts the guest's power.
func (j *runner) power(ctx context.Context) (string, error) {
	if err := guestImage(ctx); err != nil {
		return "", err
	}
	found, err := workload.PowerCut(ctx, j.binary, guestFolder, j.dir, j.cuts, j.seed, func(line string) { fmt.Println("      " + line) })
	return fmt.Sprintf("all replicas' power cut %d times during writes, everything flushed was there; %d replicas of %d chunks are identical",
		j.cuts, found.Replicas, found.Layers), err
}
