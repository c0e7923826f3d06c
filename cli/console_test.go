package cli

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"pstorage/admin/console/action"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/meta/networks"
)

// Whatever is typed into a form of the console, the equivalent command takes it as a value.
func TestEachActionOfTheConsoleIsACommandThatTakesItsValues(t *testing.T) {
	for _, act := range action.All() {
		for _, typed := range []string{"1", "--help", "-y"} {
			values := url.Values{}
			for _, f := range act.Fields {
				if values.Set(f.Name, typed); f.Flag == "-l" {
					values.Set(f.Name, "1")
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

func TestTheConsoleIsNeverOnTheBackNetworkUnasked(t *testing.T) {
	const mds = "10.30.0.1:2511"
	for _, c := range []struct {
		flag     daemon.ConsoleFlag
		networks networks.Texts
		want     string
	}{
		{daemon.ConsoleFlag{daemon.ConsoleAuto}, networks.Texts{}, "10.30.0.1:2580"},
		{daemon.ConsoleFlag{daemon.ConsoleAuto}, networks.Texts{Back: "10.30.0.0/24"}, "127.0.0.1:2580"},
		{daemon.ConsoleFlag{"::1", "127.0.0.1:443"}, networks.Texts{Front: "192.0.2.0/24"}, "[::1]:2580 127.0.0.1:443"},
		{daemon.ConsoleFlag{"10.30.0.1"}, networks.Texts{Back: "10.30.0.0/24", Front: "192.0.2.0/24"}, ""},
	} {
		got, err := c.flag.Addresses(c.networks, mds)
		if !slices.Equal(got, strings.Fields(c.want)) || (err != nil) != (c.want == "") {
			t.Errorf("%v in %+v: %q, %v", c.flag, c.networks, got, err)
		}
	}
	if (daemon.ConsoleFlag{"127.0.0.1:http"}).Check() == nil {
		t.Error("a port may be a word")
	}
}
