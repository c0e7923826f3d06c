package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The names on the right are those that systemd-escape --path prints.
func TestUnitsAreNamedAsSystemdNamesThem(t *testing.T) {
	for dir, want := range map[string]string{
		"/pstorage/pcs1-cs/": `pstorage-pcs1\x2dcs`, "/": "-", "/.a b/ü_:.%": `\x2ea\x20b-\xc3\xbc_:.\x25`,
	} {
		if got := ChunkServer(dir); got != "pstorage-csd@"+want+".service" {
			t.Errorf("%s: %s", dir, got)
		}
	}
}

func TestChangedSettingsKeepAllElse(t *testing.T) {
	for before, want := range map[Settings]Settings{
		"":                          "A=-x\n",
		"#A=1\nB=2":                 "#A=1\nB=2\nA=-x\n",
		"A=\nB=2\n":                 "A=-x\nB=2\n",
		"A=-x\nA=-y\n":              "A=-x\nA=-x -y\n",
		"A=\"-y 1\"\n":              "A=\"-x -y 1\"\n",
		"A=-y \\\n  -z\n":           "A=-x -y \\\n  -z\n",
		"# Mine.\nA='-y -x'\nAB=\n": "# Mine.\nA='-y -x'\nAB=\n",
	} {
		if got := before.Add("A", "-x"); got != want {
			t.Errorf("%q becomes %q", before, got)
		}
	}
}

func TestAServerWithoutAUnitKeepsNoOtherFromStarting(t *testing.T) {
	dir := t.TempDir()
	err := Generate(dir, []Server{{Dir: "/" + strings.Repeat("a", longestUnit)}, {Dir: "/a-b"}})
	text, _ := os.ReadFile(filepath.Join(dir, "pstorage-csd.service.d/00-pstorage.conf"))
	const want = "[Unit]\nWants=pstorage-csd@a\\x2db.service\n[Service]\nExecStart=systemctl start pstorage-csd@a\\\\x2db.service\n"
	if err == nil || !strings.HasSuffix(string(text), want) {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestOnlyADaemonWhoseProgramWasReplacedIsOutdated(t *testing.T) {
	own, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for program, want := range map[string]bool{own: false, "/bin/sh": true, "/was/removed": false} {
		if got := replaced("/proc/self/exe", "{ path="+program+" ; argv[]=x ; pid=1 }"); got != want {
			t.Errorf("%s: %v", program, got)
		}
	}
	if replaced("/proc/0/exe", "{ path=/bin/sh ; argv[]=x }") {
		t.Error("a unit that does not run is outdated")
	}
}
