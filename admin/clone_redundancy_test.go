package admin_test

import (
	"slices"
	"testing"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
)

func TestACloneOfAWeakerParentIsReported(t *testing.T) {
	_, c := withVolume(t, 2)
	ctx := t.Context()
	want := func(step string, names ...string) {
		t.Helper()
		var got []string
		for _, name := range []string{"equal", "strong", "grandchild"} {
			v := ok(c.Volume(ctx, name))
			if slices.ContainsFunc(v.Conditions, func(c views.Condition) bool { return c.Condition == "parent-weaker" }) && v.State() != "healthy" {
				got = append(got, name)
			}
		}
		if !slices.Equal(got, names) {
			t.Errorf("%s: got %q, want %q", step, got, names)
		}
	}
	one, two := attr.Values{"replicas": "1"}, attr.Values{"replicas": "2"}
	writeBlock(t, c, "demo", 0, 1)
	ok(c.Clone(ctx, "demo", []string{"equal"}, one))
	ok(c.Clone(ctx, "demo", []string{"strong"}, two))
	ok(c.Clone(ctx, "equal", []string{"grandchild"}, two))
	want("after cloning", "strong", "grandchild")

	plan := ok(c.PlanRemoveVolume(ctx, "demo"))
	plan.Defer = true
	check(c.RemoveVolume(ctx, plan))
	want("after the deletion of the parent", "strong", "grandchild")

	ok(c.Flatten(ctx, "strong", admin.FlattenOptions{}))
	want("after flattening", "grandchild")
}
