package meta

import (
	"slices"
	"strings"
	"testing"

	"pstorage/meta/metapb"
)

func TestEventsOutliveTheirLeader(t *testing.T) {
	c := found(t, 3)
	if _, err := c.client().SetConfig(within(t), &metapb.SetConfigRequest{Set: map[string]string{"mds.wd.max_offline_cs": "7"}}); err != nil {
		t.Fatal(err)
	}
	has := func(text string) func() bool {
		return func() bool {
			r, err := c.client().ListEvents(within(t), &metapb.ListEventsRequest{})
			return err == nil && slices.ContainsFunc(r.Events, func(e *metapb.Event) bool { return strings.Contains(e.Message, text) })
		}
	}
	const setting = "mds.wd.max_offline_cs was changed from 2 to 7; requested from 127.0.0.1"
	await(t, "the setting is in the log", has(setting))
	c.stop(c.leader())
	await(t, "the next leader goes on with the log", has("Metadata server "))
	if !has(setting)() {
		t.Error("the setting is not in the log any more")
	}
}

// A leader that stops at once must not take its last events with it.
func TestWhatAdministratorsChangeIsOnRecord(t *testing.T) {
	c := found(t, 3)
	c.create("/v")
	if _, err := c.client().Remove(within(t), &metapb.RemoveRequest{Path: "/missing"}); err == nil {
		t.Fatal("what is not there was removed")
	}
	if _, err := c.client().Remove(within(t), &metapb.RemoveRequest{Path: "/v"}); err != nil {
		t.Fatal(err)
	}
	c.stop(c.leader())
	await(t, "the next leader has the events", func() bool {
		r, err := c.client().ListEvents(within(t), &metapb.ListEventsRequest{})
		text := r.String()
		return err == nil && strings.Contains(text, "Metadata server 3 was created") &&
			strings.Contains(text, "Volume v was deleted; requested from 127.0.0.1") && !strings.Contains(text, "missing")
	})
}
