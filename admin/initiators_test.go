package admin

import (
	"slices"
	"strings"
	"testing"
)

func TestInitiatorsAreNamedAsPeopleCopyThem(t *testing.T) {
	const linux, windows = "iqn.1994-05.com.redhat:a1b2", "iqn.1991-05.com.microsoft:web1"
	for text, want := range map[string][]string{
		linux:                             {linux},
		"InitiatorName=" + linux:          {linux},
		" initiatorname=" + linux + " \n": {linux},
		linux + "," + windows:             {linux, windows},
		linux + "; " + windows:            {linux, windows},
		`"` + linux + `"`:                 {linux},
		"## DO NOT EDIT\nInitiatorName=" + linux + "\n": {linux},
		"eui.02004567A425678D":                          {"eui.02004567A425678D"},
		"*":                                             nil,
		"ALL":                                           nil,
		"":                                              nil,
	} {
		if got, err := parseInitiators([]string{text}); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
		}
	}
	for text, why := range map[string]string{
		"192.168.10.7": "selected by address", "[2001:db8::1]": "selected by address",
		"192.168.10.0/24": "selected by network", "iqn.1994-05.com.redhat:*": "patterns are not supported",
		"web1": "the name is not valid", "iqn.": "the name is not valid", "* " + linux: "cannot be combined",
	} {
		if got, err := parseInitiators([]string{text}); CodeOf(err) != Invalid || !strings.Contains(err.Error(), why) {
			t.Errorf("%q: %q, %v; want %q", text, got, err, why)
		}
	}
}

func TestPortalsAreWrittenInAnyForm(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.1": "10.0.0.1", "10.0.0.1:3261": "10.0.0.1:3261", "[2001:db8::1]": "2001:db8::1",
		"2001:DB8::1": "2001:db8::1", "[2001:db8::1]:3261,2": "[2001:db8::1]:3261",
	} {
		if p, err := parsePortal(text); err != nil || p.Address != want {
			t.Errorf("%s: %v, %v; want %s", text, p, err, want)
		}
	}
	for _, text := range []string{"host", "10.0.0.1:0", "10.0.0.1:", "[10.0.0.1", "", "10.0.0.1/24"} {
		if p, err := parsePortal(text); CodeOf(err) != Invalid {
			t.Errorf("%s: %v, %v", text, p, err)
		}
	}
}

func FuzzInitiators(f *testing.F) {
	f.Add("InitiatorName=iqn.1994-05.com.redhat:a1b2, eui.02004567A425678D")
	f.Add("## all\n*")
	f.Fuzz(func(t *testing.T, text string) {
		names, err := parseInitiators([]string{text})
		if err != nil {
			return
		}
		if again, err := parseInitiators(names); err != nil || !slices.Equal(again, names) {
			t.Fatalf("%q became %q, and that %q, %v", text, names, again, err)
		}
	})
}
