package action

import (
	"context"
	"fmt"

	"pstorage/admin"
)

const hostsPage = volumePage + "&tab=hosts"

var attachedHost = Field{Name: "host", Kind: Given, Flag: "--host"}

var attachmentActions = []*Action{
	{ID: "attach", run: attachHost, Title: "Attach {volume} to a host", Button: "Attach",
		Words: words("attach"), Next: hostsPage,
		About: "Attached hosts can serve the volume at the same time. Other hosts cannot write to it, unless multi-attach is on. " +
			"Attach a host that was fenced only after its old clients have exited.",
		Fields: []Field{volume, {Name: "host", Label: "Host", Flag: "--host", Hint: "The name or ID of a host that runs targetd."},
			{Name: "readonly", Label: "Read-only", Flag: "--read-only", Kind: Check, Optional: true}}},
	{ID: "detach", run: detachHost, Title: "Detach {volume} from a host", Button: "Detach",
		Words: words("detach"), Next: hostsPage, Destroys: true,
		About: "The host is barred from the volume until it is attached again, and none of its writes can take effect.",
		Fields: []Field{volume, attachedHost,
			{Name: "force", Label: "Detach even if the host has the volume open", Flag: "--force", Kind: Check, Optional: true}}},
	{ID: "forget-host", run: detachHost, Title: "Forget a host of {volume}", Button: "Forget",
		Words: words("detach --forget"), Next: hostsPage, Fields: []Field{volume, attachedHost},
		About: "The host is no longer barred from the volume. Make sure that its old clients have exited."},
}

func attachHost(ctx context.Context, t *task) error {
	a, err := t.admin.Attach(ctx, t.text("volume"), admin.AttachOptions{Host: t.text("host"), ReadOnly: t.text("readonly") != ""})
	return t.result(err, "attached %s to host %s", a.Volume, a.Host)
}

func detachHost(ctx context.Context, t *task) error {
	o := admin.DetachOptions{Host: t.text("host"), Force: t.text("force") != "", Forget: t.Action.ID == "forget-host"}
	if o.Force {
		question := fmt.Sprintf("Detach %s by force? The host's clients will get I/O errors.", t.text("volume"))
		if err := t.confirm(ctx, prompt(question), nil); err != nil {
			return err
		}
	}
	a, err := t.admin.Detach(ctx, t.text("volume"), o)
	return t.result(err, "detached %s from host %s", a.Volume, a.Host)
}
