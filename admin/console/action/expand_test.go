package action

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
)

func invite(context.Context, *admin.Client) (Invitation, error) {
	return Invitation{Token: "pst2.SECRET", ID: "0a1b", Validity: time.Hour, NeedsKey: true}, nil
}

func TestTheJoinCommandIsHandedOutOnceAndStaysOutOfTheState(t *testing.T) {
	for form, want := range map[string]string{
		"role=storage&devices=/dev/sdb+-y": "pstorage join pst2.SECRET --disk /dev/sdb --disk=-y --disk-key FILE",
		"role=storage":                     "pstorage join pst2.SECRET --disk DEVICE --disk-key FILE",
		"role=witness&devices=/dev/sdb":    "pstorage join pst2.SECRET --witness --disk-key FILE",
		"role=front-end":                   "pstorage join pst2.SECRET --disk-key FILE",
		"role=king":                        "",
	} {
		values, _ := url.ParseQuery(form)
		dialog, _ := newDialogs(t, noCluster).Start(Order{Action: Find("add-host"), Values: values, Site: Site{Invite: invite}})
		<-dialog.Done()
		if got, again := dialog.TakeSecret(), dialog.TakeSecret(); got != want || again != "" {
			t.Errorf("%s: %q, and then %q", form, got, again)
		}
		if s := dialog.State(); strings.Contains(fmt.Sprint(s), "SECRET") || s.Succeeded() != (want != "") {
			t.Errorf("%s: %+v", form, s)
		}
	}
}
