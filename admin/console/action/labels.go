package action

import (
	"context"
	"strings"

	"pstorage/admin"
	"pstorage/admin/views"
)

var (
	// labelsField gives a new volume or snapshot its labels.
	labelsField = Field{Name: "labels", Label: "Labels", Flag: "--label", List: true, Optional: true, More: true,
		Example: "env=prod owner=anna", Hint: "Space-separated KEY=VALUE pairs."}
	labelChanges = Field{Name: "changes", Label: "Changes", List: true, Example: "env=prod owner-",
		Hint: "Separate changes with spaces. KEY=VALUE sets a label, and KEY- removes one."}
)

const aboutLabels = "Labels are key-value pairs for finding volumes and snapshots. Labels that you do not name are left unchanged."

var labelActions = []*Action{
	{ID: "label", run: setLabels, Title: "Edit labels of {volume}", Button: "Apply",
		Words: words("label"), Next: volumePage, Fields: []Field{volume, labelChanges}, About: aboutLabels},
	{ID: "label-snapshot", run: setLabels, Title: "Edit labels of {snapshot}", Button: "Apply",
		Words: words("label"), Next: snapshotsPage, Fields: []Field{snapshot, labelChanges}, About: aboutLabels},
}

// labels parses labelsField.
func (t *task) labels() (views.Labels, error) {
	return admin.ParseLabels(strings.Fields(t.text(labelsField.Name)))
}

// subject returns the volume or snapshot that the action is for.
func (t *task) subject() string { return t.text(t.Action.Fields[0].Name) }

func setLabels(ctx context.Context, t *task) error {
	change, err := admin.ParseLabelChange(strings.Fields(t.text(labelChanges.Name)))
	if err != nil {
		return err
	}
	labeled, err := t.admin.SetLabels(ctx, t.subject(), change)
	if err != nil {
		return err
	}
	if pairs := labeled.Labels().Pairs(); len(pairs) > 0 {
		return t.result(nil, "%s has %s", labeled.Name(), strings.Join(pairs, " "))
	}
	return t.result(nil, "%s has no labels", labeled.Name())
}
