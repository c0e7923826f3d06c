package admin

import (
	"context"
	"fmt"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/scrubpb"
)

// maxIdleRounds is how many requests in a row may recover no chunk, because each has just changed.
const maxIdleRounds = 20

// OutdatedRecovery continues from the outdated replicas of chunks that have lost all others.
type OutdatedRecovery struct {
	Volumes []views.OutdatedVolume // with none, the recovery changes nothing
	name    string
	c       *Client
}

// PlanOutdatedRecovery finds the outdated replicas of a volume, or of all below a directory.
func (c *Client) PlanOutdatedRecovery(ctx context.Context, name string) (*OutdatedRecovery, error) {
	if name == "" {
		return nil, Errorf(Invalid, "the name is empty; specify a volume, or / for all volumes")
	}
	if err := c.requireLevel(ctx, fsm.RevivalLevel, "recover-outdated"); err != nil {
		return nil, err
	}
	r := &OutdatedRecovery{name: name, c: c}
	var err error
	r.Volumes, err = r.list(ctx)
	return r, err
}

func (r *OutdatedRecovery) list(ctx context.Context) ([]views.OutdatedVolume, error) {
	list, err := callScrubs(ctx, r.c, r.name, scrubpb.ScrubsClient.ListOutdated, scrubSelection(r.name))
	return views.NewOutdatedVolumes(list), err
}

// String describes what the recovery would do.
func (r *OutdatedRecovery) String() string {
	if len(r.Volumes) == 0 {
		return r.name + " has no chunks that depend on outdated replicas"
	}
	var lines []string
	for _, v := range r.Volumes {
		lines = append(lines, describeOutdated(v))
	}
	return strings.Join(lines, "\n")
}

func describeOutdated(v views.OutdatedVolume) string {
	text := fmt.Sprintf("%s (%s) has %s with outdated replicas on %s.", v.Volume, nameNumbers("file", v.Files),
		english.Count(v.Chunks+v.Restoring+v.Blocked, "chunk"), nameNumbers("chunk server", v.Servers))
	if n := len(v.CompleteSnapshots); n > 0 {
		text += " They are complete for " + english.Names("snapshot", v.CompleteSnapshots, n) + "."
	}
	if n := len(v.OutdatedSnapshots); n > 0 {
		text += " They may lack writes of " + english.Names("snapshot", v.OutdatedSnapshots, n) + "."
	}
	if len(v.Newer) > 0 {
		text += " The recovery gives up the newer data on " + nameNumbers("chunk server", v.Newer) + "."
	}
	if v.Obstacle != "" {
		text += " " + english.Sentence(v.Obstacle)
	}
	return text
}

func nameNumbers[N uint32 | uint64](kind string, numbers []N) string {
	return english.Names(kind, strings.Fields(strings.Trim(fmt.Sprint(numbers), "[]")), len(numbers))
}

// Question asks for consent to the recovery.
func (r *OutdatedRecovery) Question() string {
	return r.String() + "\nContinue from these replicas? Their chunks will read as older data, beside current data in the other chunks."
}

// Start continues from the replicas, and has the cluster restore salvaged chunks in the background.
// It returns what is not recovered yet. Unless forced, it refuses volumes that are in use.
func (r *OutdatedRecovery) Start(ctx context.Context, force bool) ([]views.OutdatedVolume, error) {
	selection := scrubSelection(r.name)
	selection.Force = force
	for left, idle := r.Volumes, 0; ; {
		before := countOutdated(left).Chunks
		if before == 0 {
			return left, nil
		}
		list, err := callScrubs(ctx, r.c, r.name, scrubpb.ScrubsClient.RecoverOutdated, selection)
		if err != nil {
			return left, err
		}
		if left = views.NewOutdatedVolumes(list); countOutdated(left).Chunks < before {
			idle = 0
			continue
		}
		if idle++; idle == maxIdleRounds {
			return left, Errorf(Unavailable, "the chunks of %s keep changing; try again", r.name)
		}
		if err := retry.Sleep(ctx, recoveryPoll); err != nil {
			return left, err
		}
	}
}

// Wait returns when no chunk is being restored. It fails if some chunks could not be recovered.
func (r *OutdatedRecovery) Wait(ctx context.Context) error {
	for reported := ""; ; {
		left, err := r.list(ctx)
		sum := countOutdated(left)
		switch {
		case err != nil:
			return err
		case sum.Restoring == 0 && sum.Blocked > 0:
			return Errorf(Unavailable, "cannot recover %s: %s", english.Count(sum.Blocked, "chunk"), sum.Obstacle)
		case sum.Restoring == 0:
			return nil
		case sum.Obstacle != "" && sum.Obstacle != reported:
			r.c.notify(Warning, "%s", sum.Obstacle)
			reported = sum.Obstacle
		}
		if err := retry.Sleep(ctx, recoveryPoll); err != nil {
			return err
		}
	}
}

func countOutdated(all []views.OutdatedVolume) (sum views.OutdatedVolume) {
	for _, v := range all {
		sum.Chunks, sum.Restoring, sum.Blocked = sum.Chunks+v.Chunks, sum.Restoring+v.Restoring, sum.Blocked+v.Blocked
		if v.Obstacle != "" {
			sum.Obstacle = v.Obstacle
		}
	}
	return sum
}
