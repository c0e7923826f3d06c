package action

import (
	"context"
)

var settingActions = []*Action{
	{ID: "set-parameter", run: setParameter, Title: "Change a setting", Button: "Save",
		Words: words("set-config"), Next: "/settings",
		About: "The change applies to the whole cluster and takes effect immediately.",
		Fields: []Field{{Name: "parameter", Kind: Given, Unlisted: true},
			{Name: "value", Label: "Value", Flag: "{parameter}=", Hint: "Leave empty to restore the default.", Optional: true, Clears: true}}},
}

func setParameter(ctx context.Context, t *task) error {
	name := t.text("parameter")
	values, err := t.admin.SetParameters(ctx, map[string]string{name: t.text("value")})
	return t.result(err, "%s=%s", name, values[name])
}
