package cli

import (
	"net/url"
	"testing"

	"pstorage/admin/console/action"
	"pstorage/cli/cmdutil"
)

// Whatever is typed into a form of the console, the equivalent command takes it as a value.
func TestEachActionOfTheConsoleIsACommandThatTakesItsValues(t *testing.T) {
	for _, act := range action.All() {
		for _, typed := range []string{"1", "--help", "-y"} {
			values := url.Values{}
			for _, f := range act.Fields {
				switch values.Set(f.Name, typed); f.Flag { // these two are validated while they are parsed
				case "-l":
					values.Set(f.Name, "1")
				case "--label":
					values.Set(f.Name, "key="+typed)
				}
			}
			if act.Script != nil {
				continue
			}
			cmd, rest, err := Root(&cmdutil.Env{}).Find(act.Args(values))
			if err == nil {
				err = cmd.ParseFlags(rest)
			}
			if err == nil {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
			if err != nil || cmd.HasSubCommands() || cmd.Flags().Changed("yes") {
				t.Errorf("%s: %q: %v", act.ID, act.Args(values), err)
			}
		}
	}
}
