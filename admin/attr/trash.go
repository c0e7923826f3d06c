package attr

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

const day = 24 * time.Hour

// Trash is the attribute that keeps deleted volumes, and the states that rollbacks replace.
var Trash = Attribute{
	Name: "trash", Usage: "keep the volume for up to this `TIME` after it is deleted, such as 24h or 7d, or off",
	Syntax: "TIME|off", Help: "how long deleted volumes can be restored, such as 24h or 7d (default off)",
	Label: "Trash", Hint: "How long deleted volumes can be restored unless their space is needed, such as 24h or 7d, or off.", Example: "24h",
	parse: parseTrash,
	view: func(a *metapb.Attributes, v *View) {
		switch seconds := a.GetTrash(); seconds {
		case 0:
		case metapb.TrashOff:
			v.Trash = "off"
		default:
			v.Trash, v.TrashSeconds = retentionText(time.Duration(seconds)*time.Second), seconds
		}
	},
	text: func(v View) string { return v.Trash },
}

func parseTrash(text string, a *metapb.Attributes) error {
	d, err := time.ParseDuration(text)
	if number, inDays := strings.CutSuffix(text, "d"); inDays {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16)
		d = time.Duration(days) * day
	}
	switch {
	case text == "off", text == none, err == nil && d == 0:
		a.Trash = metapb.TrashOff
	case err != nil || d < 0 || d%time.Second != 0 || d > metapb.MaxTrashSeconds*time.Second:
		return fmt.Errorf("invalid trash value %q: must be a time between 1s and 365d, such as 24h or 7d, or off", text)
	default:
		a.Trash = uint32(d / time.Second)
	}
	return nil
}

// retentionText formats a time exactly, in the largest unit that divides it. One day is 24h.
func retentionText(d time.Duration) string {
	switch {
	case d > day && d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}
