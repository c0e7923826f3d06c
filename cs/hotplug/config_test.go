package hotplug

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/google/uuid"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

func TestWithoutAConfigurationNothingIsEnabled(t *testing.T) {
	for _, path := range []string{filepath.Join(t.TempDir(), "missing"), "../../cli/packaging/etc/hotplug.config"} {
		c, err := LoadConfig(path)
		if err != nil || c.Enabled {
			t.Errorf("%s: %+v, %v", path, c, err)
		}
		if err := (&Daemon{Config: c}).Run(t.Context(), nil); err == nil {
			t.Errorf("%s: the daemon runs", path)
		}
	}
}

const fullConfig = `# all of it
ENABLE_HOTPLUG=yes # comment
 HOTPLUG_CLUSTER = "pcs1"
HOTPLUG_TIER='2' # fast
HOTPLUG_LOG_FILE=/var/log/hot#plug.log
HOTPLUG_MOUNT_PATH="/my disks/"
HOTPLUG_FILESYSTEM=xfs
HOTPLUG_DEVICES="/bay/a* /bay/b"`

func TestEachParameterIsRead(t *testing.T) {
	want := Config{true, "pcs1", 2, "/var/log/hot#plug.log", "/my disks", "xfs", []string{"/bay/a*", "/bay/b"}}
	if c, err := parseConfig(strings.ReplaceAll(fullConfig, "\n", "\r\n")); err != nil || !reflect.DeepEqual(c, want) {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestAFileFromWindowsIsRead(t *testing.T) {
	want, _ := parseConfig(fullConfig)
	for _, e := range []encoding.Encoding{unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)} {
		path := filepath.Join(t.TempDir(), "hotplug.config")
		text, err := e.NewEncoder().String(strings.ReplaceAll(fullConfig, "\n", "\r\n"))
		if err := errors.Join(err, os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		if c, err := LoadConfig(path); err != nil || !reflect.DeepEqual(c, want) {
			t.Errorf("%v: %+v, %v", e, c, err)
		}
	}
}

func TestAMistakeIsRefusedWithItsLine(t *testing.T) {
	for _, line := range []string{
		"ENABLE_HOTPLUG=true", "HOTPLUG_DEVICE=/bay/a", "HOTPLUG_DEVICES=", "HOTPLUG_DEVICES=sdb", "HOTPLUG_DEVICES=/bay/[", "HOTPLUG_TIER=4",
		"HOTPLUG_CLUSTER=../x", `HOTPLUG_CLUSTER="a`, `HOTPLUG_DEVICES="/a" "/b"`, "HOTPLUG_MOUNT_PATH=here", "HOTPLUG_FILESYSTEM=vfat", "yes",
	} {
		if c, err := parseConfig("\n" + line); err == nil || !strings.HasPrefix(err.Error(), "line 2: ") {
			t.Errorf("%s: %+v, %v", line, c, err)
		}
	}
	if _, err := parseConfig("ENABLE_HOTPLUG=yes"); err == nil {
		t.Error("enabled without a cluster")
	}
}

func TestOnlyServersOnItsOwnMissingDisksAreAwaited(t *testing.T) {
	path, err := filepath.EvalSymlinks(t.TempDir())
	here, away := filepath.Join(path, uuid.NewString(), "cs"), filepath.Join(path, uuid.NewString(), "cs")
	if err := errors.Join(err, os.MkdirAll(here, 0o700)); err != nil {
		t.Fatal(err)
	}
	for server, want := range map[string]bool{here: false, away: true, filepath.Dir(away): true, path + "/disk1/cs": false} {
		if got := (Config{MountPath: path}).Awaits(server); got != want {
			t.Errorf("%s: %v", server, got)
		}
	}
}

func FuzzParseConfig(f *testing.F) {
	f.Add(fullConfig)
	f.Fuzz(func(t *testing.T, text string) {
		c, err := parseConfig(text)
		if c.Enabled && (err != nil || c.Cluster == "" || !filepath.IsAbs(c.MountPath)) {
			t.Errorf("%+v, %v", c, err)
		}
	})
}
