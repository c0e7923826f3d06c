package action

import "context"

var lossActions = []*Action{
	{ID: "acknowledge-loss", run: acknowledgeLoss, Title: "Acknowledge the data loss of {volume}", Button: "Acknowledge",
		Words: words("acknowledge-loss"), Next: volumePage, Fields: []Field{volume},
		About: "The loss no longer affects the cluster's health. Reads of the lost blocks still fail, and a further loss is reported again."},
}

func acknowledgeLoss(ctx context.Context, t *task) error {
	loss, err := t.admin.Scrubber().AcknowledgeLoss(ctx, t.text("volume"))
	return t.result(err, "%v", loss)
}
