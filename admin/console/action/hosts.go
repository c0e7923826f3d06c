package action

import (
	"context"
	"strings"

	"pstorage/admin"
	"pstorage/internal/english"
)

const hostPage = "/host?name={host}"

var hostField = Field{Name: "host", Kind: Given}

var hostActions = []*Action{
	addHostAction, addDiskAction, addMetadataServerAction,
	{ID: "start-maintenance", run: startMaintenance, Title: "Start the maintenance of {host}", Button: "Start maintenance",
		Words: words("host maintenance"), Otherwise: "on", Next: hostPage, Fields: []Field{hostField},
		About: "Highly available targets and the metadata leader move to other hosts, and the host's replicas are not rebuilt while it is down. " +
			"Guests on the host keep running. The request is refused if I/O would stop without the host."},
	{ID: "end-maintenance", run: endMaintenance, Title: "End the maintenance of {host}", Button: "End maintenance",
		Words: words("host maintenance"), Otherwise: "off", Next: hostPage, Fields: []Field{hostField},
		About: "The host returns to service, and its replicas are resynced. Targets do not move back automatically."},
	{ID: "acknowledge-disk", run: acknowledgeDisk, Title: "Acknowledge the S.M.A.R.T. warning of {disk}", Button: "Acknowledge",
		Words: words("disk acknowledge"), Next: "/disks", Fields: []Field{{Name: "disk", Kind: Given}},
		About: "The warning returns when a counter or the wear rises, or when there is a new finding."},
	{ID: "remove-host", run: removeHost, Title: "Remove host {host}", Button: "Remove", Destroys: true,
		Words: words("host remove"), Next: "/hosts", Fields: []Field{hostField, {Name: "force", Kind: Check, Flag: "--force", Optional: true,
			Label: "Remove it even if it has volumes open, or is down and has no replacement yet"}},
		About: "The host's replicas and targets move to other hosts, and the host then leaves the cluster permanently. " +
			"The steps are shown before you confirm."},
	{ID: "keep-host", run: cancelHostRemoval, Title: "Cancel the removal of {host}", Button: "Cancel removal",
		Words: words("host remove --cancel"), Next: hostPage, Fields: []Field{hostField},
		About: "The host stays in the cluster. Servers that were already removed do not return."},
}

func startMaintenance(ctx context.Context, t *task) error {
	return setMaintenance(ctx, t, true, "started the maintenance of host %s")
}

func endMaintenance(ctx context.Context, t *task) error {
	return setMaintenance(ctx, t, false, "ended the maintenance of host %s")
}

// setMaintenance does not wait, because the host's page shows what is left.
func setMaintenance(ctx context.Context, t *task, on bool, result string) error {
	plan, err := t.admin.SetMaintenance(ctx, t.text("host"), on, admin.MaintenanceOptions{})
	if err != nil {
		return err
	}
	for _, warning := range plan.Warnings {
		t.say("warning: %s", warning)
	}
	return t.result(nil, result, plan.Host.Name)
}

func removeHost(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanRemoveHost(ctx, t.text("host"), t.text("force") != "")
	if err != nil {
		return err
	}
	lines := []string{"Remove host " + plan.Host.Name + " permanently? The cluster will:"}
	for _, step := range plan.RemovalSteps() {
		lines = append(lines, "• "+step.Title)
	}
	for _, warning := range plan.Warnings {
		lines = append(lines, english.Sentence(warning))
	}
	if err := t.confirm(ctx, prompt(strings.Join(lines, "\n")), nil); err != nil {
		return err
	}
	return t.result(t.admin.RemoveHost(ctx, plan), "started the removal of host %s", plan.Host.Name)
}

func cancelHostRemoval(ctx context.Context, t *task) error {
	return t.result(t.admin.CancelRemoveHost(ctx, t.text("host")), "canceled the removal of host %s", t.text("host"))
}

func acknowledgeDisk(ctx context.Context, t *task) error {
	d, err := admin.AcknowledgeDisk(ctx, t.admin, t.text("disk"))
	return t.result(err, "%s", d.Acknowledgment())
}
