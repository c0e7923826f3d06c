package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"pstorage/admin/size"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/backups"
	"pstorage/itest/harness/cluster"
)

// Limits of what backups may cost.
const (
	minIncrementalRatio = 20 // of restic's time to ours
	maxBackupMemory     = 512_000_000
	sparseVolumeSize    = 10 << 40
	earlyBackup         = 10 // the backup whose requests later ones must not exceed
)

// withBackupSite runs a trial with a cluster and an S3 server.
func (j *runner) withBackupSite(ctx context.Context, servers int, run func(*backups.Site) (string, error)) (string, error) {
	site, err := backups.NewSite(ctx, j.Binary, j.Dir, cluster.Options{Servers: servers})
	if err != nil {
		return "", err
	}
	result, err := run(site)
	return result, errors.Join(err, site.Stop())
}

func (j *runner) backupPostgres(ctx context.Context) (string, error) {
	return j.withBackupSite(ctx, 3, func(site *backups.Site) (string, error) {
		r, err := site.LosePostgres(ctx, j.Backup.Scale)
		return fmt.Sprintf("a new cluster has %d transactions (%d before the backup, %d after it); "+
			"the balances agree, and pg_amcheck, pg_checksums and e2fsck pass", r.Restored, r.Before, r.After), err
	})
}

func (j *runner) backupFaults(ctx context.Context) (string, error) {
	match, err := regexp.Compile(j.Kinds)
	if err != nil {
		return "", err
	}
	return j.withBackupSite(ctx, 1, func(site *backups.Site) (string, error) {
		count, err := site.Faults(ctx, match, j.Backup.FaultsSize, j.Seed, trial.PrintDetail)
		return fmt.Sprintf("all backups were restorable after each scenario (%d)", count), err
	})
}

// backupSpeed has one chunk server, so that replication does not hide the cost of either program.
func (j *runner) backupSpeed(ctx context.Context) (string, error) {
	match, err := regexp.Compile(j.Kinds)
	if err != nil {
		return "", err
	}
	return j.withBackupSite(ctx, 1, func(site *backups.Site) (_ string, err error) {
		var measured []string
		for _, part := range []struct {
			name string
			run  func(context.Context, *backups.Site) error
		}{{"restic", j.backupBesideRestic}, {"memory", j.backupMemory}, {"requests", j.backupRequests}} {
			if match.MatchString(part.name) {
				measured, err = append(measured, part.name), errors.Join(err, part.run(ctx, site))
			}
		}
		if len(measured) == 0 {
			return "", fmt.Errorf("no measurement matches %q", match)
		}
		return "within the limits: " + strings.Join(measured, ", "), err
	})
}

func (j *runner) backupBesideRestic(ctx context.Context, site *backups.Site) error {
	s, err := site.CompareWithRestic(ctx, j.Backup.SpeedSize, j.Seed)
	if err != nil {
		return err
	}
	for _, c := range []struct {
		name     string
		times    backups.Pair
		minRatio float64
	}{
		{"first backup of " + size.Format(uint64(j.Backup.SpeedSize)), s.First, 1},
		{"restore", s.Restore, 1},
		{"backup after 1% changed in 1 MiB extents", s.Extents, minIncrementalRatio},
		{"backup after 1% changed in 4 KiB writes", s.Scattered, minIncrementalRatio},
		{"the same, mean of the following rounds", s.Sustained, 0},
		{"restore of the last backup", s.Patched, 1},
	} {
		if trial.PrintDetail(fmt.Sprintf("%s: %v", c.name, c.times)); c.times.Ratio() < c.minRatio {
			err = errors.Join(err, trial.TooSlow{Err: fmt.Errorf("%s: less than %gx the speed of restic", c.name, c.minRatio)})
		}
	}
	return err
}

func (j *runner) backupMemory(ctx context.Context, site *backups.Site) error {
	peaks, err := site.PeakMemory(ctx, sparseVolumeSize, max(j.Backup.SpeedSize>>23, 1)<<20, j.Seed)
	if err != nil {
		return err
	}
	var parts []string
	for _, command := range slices.Sorted(maps.Keys(peaks)) {
		parts = append(parts, fmt.Sprintf("%s %d MB", command, peaks[command]/1e6))
		if peaks[command] >= maxBackupMemory {
			err = errors.Join(err, trial.TooSlow{Err: fmt.Errorf("backup %s used %d MB of memory", command, peaks[command]/1e6)})
		}
	}
	trial.PrintDetail("peak memory for a sparse volume of 10 TiB: " + strings.Join(parts, ", "))
	return err
}

func (j *runner) backupRequests(ctx context.Context, site *backups.Site) error {
	late := max(j.Backup.Count, earlyBackup+1)
	counts, err := site.CountRequests(ctx, j.Seed, earlyBackup, late)
	if err != nil {
		return err
	}
	result := fmt.Sprintf("%d requests for backup %d, and %d for backup %d", counts[0], earlyBackup, counts[1], late)
	if trial.PrintDetail(result); counts[1] > counts[0] {
		return errors.New(result)
	}
	return nil
}
