package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// provisioningLevel: volumes have the attributes of Serving, labels and UUIDs chosen by their
// creators, and can be cloned in one step (SetLabels, and the fields in usesProvisioning).
const provisioningLevel = 12

// usesProvisioning reports whether a command needs provisioningLevel.
func usesProvisioning(c *fsmpb.Command) bool {
	switch c := c.Command.(type) {
	case *fsmpb.Command_SetLabels:
		return true
	case *fsmpb.Command_SetAttributes:
		return setsServing(c.SetAttributes.GetAttributes())
	case *fsmpb.Command_AddLun:
		return setsServing(c.AddLun.GetAttributes())
	case *fsmpb.Command_Create:
		return setsServing(c.Create.GetAttributes()) || c.Create.GetCreation() != nil || len(c.Create.GetLabels()) > 0
	case *fsmpb.Command_Clone:
		return setsServing(c.Clone.GetAttributes()) || c.Clone.GetCreation() != nil || len(c.Clone.GetLabels()) > 0 || c.Clone.GetSize() != 0
	case *fsmpb.Command_TakeSnapshots:
		return slices.ContainsFunc(c.TakeSnapshots.GetFiles(), func(f *fsmpb.TakeSnapshot) bool {
			s := f.GetSnapshot()
			return len(s.GetLabels()) > 0 || s.GetLabelsDigest() != 0 || s.GetImplicit() || s.GetClone() != nil
		})
	}
	return false
}
