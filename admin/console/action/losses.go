package action

import (
	"context"

	"pstorage/admin"
)

var lossActions = []*Action{
	{ID: "acknowledge-loss", run: acknowledgeLoss, Title: "Acknowledge the data loss of {volume}", Button: "Acknowledge",
		Words: words("acknowledge-loss"), Next: volumePage, Fields: []Field{volume, {Name: "continue", Flag: "--continue", Kind: Check, Optional: true,
			Label: "Stop waiting for chunk servers that are down after a crash, and lose what only they have"}},
		About: "The loss no longer affects the cluster's health. Reads of the lost blocks still fail, and a further loss is reported again."},
	{ID: "recover-outdated", run: recoverOutdated, Title: "Recover {volume} from outdated replicas", Button: "Recover",
		Words: words("recover-outdated"), Next: volumePage, Destroys: true,
		Fields: []Field{volume, {Name: "force", Flag: "--force", Kind: Check, Optional: true, Label: "Continue even if the volume is in use"}},
		About:  "Chunks whose current replicas are all down or lost return to the older data of replicas that were dropped earlier."},
	{ID: "accept-recovery", run: acceptRecovery, Title: "Accept the recovered metadata", Button: "Accept",
		Words: words("accept-recovery"), Next: "/", Destroys: true,
		About: "Check the doubtful volumes first. The cluster then deletes the data that the recovered metadata does not refer to."},
}

func acknowledgeLoss(ctx context.Context, t *task) error {
	loss, err := t.admin.Scrubber().Acknowledge(ctx, t.text("volume"), admin.AcknowledgeOptions{Continue: t.text("continue") != ""})
	return t.result(err, "%v", loss)
}

func recoverOutdated(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanOutdatedRecovery(ctx, t.text("volume"))
	if err == nil && len(plan.Volumes) == 0 {
		return t.result(nil, "%v", plan)
	}
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	if _, err = plan.Start(ctx, t.text("force") != ""); err == nil {
		err = plan.Wait(ctx)
	}
	return t.result(err, "recovered %s from outdated replicas", t.text("volume"))
}

func acceptRecovery(ctx context.Context, t *task) error {
	plan, err := admin.PlanAcceptance(ctx, t.admin)
	if err == nil && !plan.Review.Pending {
		return t.result(nil, "no recovery is waiting to be accepted")
	}
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	return t.result(plan.Do(ctx), "accepted the recovered metadata")
}
