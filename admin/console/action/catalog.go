package action

import (
	"slices"
	"strings"

	"pstorage/admin/attr"
)

var catalog = slices.Concat(volumeActions, bulkActions, snapshotActions, cloneActions, backupActions, labelActions, trashActions, lossActions,
	lunActions, repositoryActions, backupScheduleActions, mirrorActions, peerActions,
	attachmentActions, servingActions, iscsiActions, hostGroupActions, serverActions, hostActions, accountActions, automationActions, settingActions)

// Pages that show the results.
const (
	volumePage    = "/volume?name={volume}"
	snapshotsPage = volumePage + "&tab=snapshots"
	connectPage   = volumePage + "&tab=connect"
	targetPage    = "/target?name={target}"
	backupsPage   = "/backups"
)

// Fields that several actions have.
var (
	volume    = Field{Name: "volume", Kind: Given}
	snapshot  = Field{Name: "snapshot", Kind: Given}
	target    = Field{Name: "target", Kind: Given, Flag: "-t"}
	server    = Field{Name: "server", Kind: Given}
	sizeField = Field{Name: "size", Label: "Size", Flag: "-s", Default: "10G", Hint: "For example, 512M, 10G, or 1.5T. Space is allocated as data is written."}

	placement = attributeFields(attr.Table, true)
)

func words(line string) []string { return strings.Fields(line) }

func withDefault(f Field, value string) Field {
	f.Default = value
	return f
}

// attributeField returns the field of a volume attribute.
func attributeField(a attr.Attribute) Field {
	f := Field{Name: a.Name, Label: a.Label, Hint: a.Hint, Example: a.Example, Optional: true}
	if a.Choices != nil {
		f.Kind, f.Choices = Choice, append([]string{""}, a.Choices...)
	}
	return f
}

// attributeFields returns the fields of the attributes that can change: for a new volume, whose
// command takes them as flags, or else for set-attr.
func attributeFields(attributes []attr.Attribute, forNew bool) (fields []Field) {
	for _, a := range attributes {
		f := attributeField(a)
		if f.Flag = a.Name + "="; forNew {
			f.Flag, f.More = "--"+a.Name, true
		}
		if forNew && f.Kind == Text {
			f.Hint += " Leave empty to inherit from the directory."
		}
		if !forNew && f.Kind == Text {
			f.Hint += " Enter " + attr.Inherit + " to use the directory's value."
		}
		if !forNew && f.Kind == Choice {
			f.Choices = append(f.Choices, attr.Inherit)
		}
		if !a.Fixed {
			fields = append(fields, f)
		}
	}
	return fields
}
