package cli

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"pstorage/admin/console/action"
	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/internal/catalog"
)

// Whatever is typed into a form of the console, the equivalent command takes it as a value.
func TestEachActionOfTheConsoleIsACommandThatTakesItsValues(t *testing.T) {
	for _, act := range action.All() {
		for _, typed := range []string{"1", "--help", "-y"} {
			values := url.Values{}
			for _, f := range act.Fields {
				switch values.Set(f.Name, typed); { // these are validated while they are parsed
				case f.Flag == "-l" || f.Name == "lun":
					values.Set(f.Name, "1")
				case f.Flag == "--bwlimit":
					values.Set(f.Name, "1M")
				case f.Flag == "--label":
					values.Set(f.Name, "key="+typed)
				}
			}
			if act.Script != nil {
				continue
			}
			checkCommands(t, act, values)
			for _, f := range act.Fields {
				if name, value, found := strings.Cut(f.When, "="); found && values.Get(name) != value {
					values.Set(name, value)
					checkCommands(t, act, values)
				}
			}
		}
	}
}

func checkParses(t *testing.T, args []string) {
	t.Helper()
	cmd, rest, err := Root(&cmdutil.Env{}).Find(args)
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	if err == nil {
		err = errors.Join(cmd.ValidateArgs(cmd.Flags().Args()), cmd.ValidateFlagGroups())
	}
	if err != nil || cmd.HasSubCommands() || cmd.Flags().Changed("yes") {
		t.Errorf("%q: %v", args, err)
	}
}

func TestTheCommandsThatTheConsolePrintsForAHostParse(t *testing.T) {
	var lines []string
	for _, role := range []string{"storage", "witness", "front-end"} {
		lines = append(lines, action.JoinLine(action.Invitation{Token: "TOKEN", NeedsKey: true}, role, "/dev/sdb -y"))
	}
	for _, act := range action.All() {
		if act.Script != nil {
			site := action.Site{Flags: []string{"-c", "pcs1"}}
			lines = append(lines, act.Line(site, nil), act.Line(site, url.Values{"device": {"/dev/sdb"}, "other": {"-y"}, "tier": {"1"}, "erase": {"on"}}))
		}
	}
	for _, line := range lines {
		checkParses(t, strings.Fields(line)[1:])
	}
	failed := view.Disk{Servers: []views.CS{{ID: 1025}},
		Cause: &views.Condition{Advice: catalog.ChunkServerFailing.Row().Remedy}}
	checkParses(t, failed.Replace())
}

func checkCommands(t *testing.T, act *action.Action, values url.Values) {
	t.Helper()
	for _, args := range act.Commands(values) {
		checkParses(t, args)
	}
}
