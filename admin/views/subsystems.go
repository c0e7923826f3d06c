package views

import (
	"slices"
	"strconv"
	"strings"

	"pstorage/internal/nqn"
	"pstorage/internal/nvmeterms"
)

// Say returns a text about the target in the terms of its protocol.
func (t Target) Say(text string) string { return nvmeterms.For(t.IQN, text) }

// Label is Say for a heading or a label.
func (t Target) Label(text string) string { return nvmeterms.Label(t.IQN, text) }

// Controller returns the ID of the controller that a session of a subsystem is.
func (s Session) Controller() string {
	id, _ := strconv.ParseUint(s.ISID, 16, 64) // it has six bytes
	return strconv.FormatUint(id, 10)
}

func (c Condition) isOfSubsystems() bool {
	isOther := func(name string) bool { return !nqn.Is(name) }
	return c.Kind == "target" && len(c.Objects) > 0 && !slices.ContainsFunc(c.Objects, isOther)
}

func (c *Condition) useNVMeTerms() {
	c.What, c.Summary, c.Advice = nvmeterms.Reword(c.What), nvmeterms.Reword(c.Summary), nvmeterms.Reword(c.Advice)
	if strings.HasPrefix(c.Runbook, "docs/how-to/iscsi") {
		c.Runbook = "docs/how-to/nvme.md"
	}
}
