package admin_test

import (
	"errors"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
)

func TestAnInfeasibleEncodingNamesTheHostsNeeded(t *testing.T) {
	t.Parallel()
	c := admintest.Start(t, 3).Admin
	_, err := c.SetAttributes(t.Context(), "/", admin.AttributeOptions{Values: attr.Values{"encoding": "4+2"}, AcceptWeaker: true})
	if admin.CodeOf(err) != admin.Invalid || !strings.Contains(err.Error(), "6 hosts") {
		t.Error(err)
	}
}

func TestEveryWayToAWeakerEncodingNeedsConsent(t *testing.T) {
	t.Parallel()
	c, ctx := admintest.Start(t, 3).Admin, t.Context()
	ok(c.CreateDirectory(ctx, "d", attr.Values{"replicas": "2"}))
	ok(c.CreateVolume(ctx, "d/coded", admin.VolumeOptions{Size: 512, Attributes: attr.Values{"encoding": "2+1"}}))
	ok(c.CreateDirectory(ctx, "e", attr.Values{"replicas": "2"}))
	ok(c.CreateVolume(ctx, "e/triple", admin.VolumeOptions{Size: 512, Attributes: attr.Values{"replicas": "3"}}))
	for _, step := range []struct {
		name, values      string
		recursive, accept bool
		refusal           string
	}{
		{name: "e/triple", values: "encoding=2+1", refusal: "2+1 survives only 1 failure, while 3 replicas survive 2"},
		{name: "d/coded", values: "replicas=3", refusal: "2+1 survives"},
		{name: "d", values: "replicas=3", refusal: "2+1 of d/coded"},
		{name: "d", values: "replicas=inherit", recursive: true, refusal: "2+1 of d/coded"},
		{name: "e", values: "encoding=2+1", recursive: true, refusal: "2+1 of e/triple"},
		{name: "e", values: "encoding=2+1 replicas=2", refusal: "2+1 of e/triple"},
		{name: "e", values: "encoding=2+1 replicas=2", recursive: true},
		{name: "e", values: "replicas=4", recursive: true, accept: true},
		{name: "e/triple", values: "replicas=3"}, // it is no weaker than before
		{name: "d/coded", values: "replicas=1"},  // even if the encoding then saves nothing
	} {
		values := ok(attr.Parse(strings.Fields(step.values)))
		_, err := c.SetAttributes(ctx, step.name, admin.AttributeOptions{Values: values, Recursive: step.recursive, AcceptWeaker: step.accept})
		weaker, refused := errors.AsType[*admin.WeakerError](err)
		if step.refusal == "" && err != nil || step.refusal != "" && !(refused && strings.Contains(weaker.Reason, step.refusal)) {
			t.Errorf("%+v: %v", step, err)
		}
	}
}
