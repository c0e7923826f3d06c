package ploop

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
)

const (
	// leastPloopRatio is how fast a ploop disk has to be, as a share of a volume's speed.
	leastPloopRatio = 0.8
	ploopRounds     = 3
)

// ploopJobs are fio's options. The first job fills the file, and so takes new space.
var ploopJobs = []struct {
	name, options string
	once          bool
}{
	{"first write 1M", "--rw=write --bs=1M --iodepth=4", true},
	{"write 1M", "--rw=write --bs=1M --iodepth=4", false},
	{"read 1M", "--rw=read --bs=1M --iodepth=4", false},
	{"write 4K", "--rw=randwrite --bs=4k --iodepth=16", false},
	{"read 4K", "--rw=randread --bs=4k --iodepth=16", false},
	{"synced write 4K", "--rw=randwrite --bs=4k --fdatasync=1", false},
}

// ploopFio compares ext4 on a ploop disk in a cluster with ext4 on a volume of the same cluster.
func (j *runner) ploopFio(ctx context.Context) (string, error) {
	return j.withClusterClient(ctx, "ploop-fio.sh", []string{j.Binary}, func(ctx context.Context, guest *cluster.Shell) (string, error) {
		var all []string
		slow := false
		for _, job := range ploopJobs {
			options, rounds := job.options+" --time_based --runtime=2", ploopRounds
			if job.once {
				options, rounds = job.options, 1
			}
			disk, volume, err := medianRates(ctx, guest, options, rounds)
			if err != nil {
				return "", err
			}
			slow = slow || disk < leastPloopRatio*volume
			all = append(all, fmt.Sprintf("%s %.2f (%.1f and %.1f MiB/s)", job.name, disk/volume, disk/1024, volume/1024))
		}
		said := "ploop disk to volume: " + strings.Join(all, ", ")
		if slow {
			return "", trial.TooSlow{Err: fmt.Errorf("below %v: %s", leastPloopRatio, said)}
		}
		return said, nil
	})
}

// medianRates runs fio on the ploop disk and on the volume in turn, and returns KiB per second.
func medianRates(ctx context.Context, guest *cluster.Shell, options string, rounds int) (disk, volume float64, err error) {
	var rates [2][]float64
	for range rounds {
		for i, folder := range []string{"/ploop", "/volume"} {
			out, err := guest.Do(ctx, "rate "+folder+" "+options)
			if err != nil {
				return 0, 0, err
			}
			rate, err := strconv.ParseFloat(out, 64)
			if err != nil {
				return 0, 0, err
			}
			rates[i] = append(rates[i], rate)
		}
	}
	slices.Sort(rates[0])
	slices.Sort(rates[1])
	return rates[0][rounds/2], rates[1][rounds/2], nil
}
