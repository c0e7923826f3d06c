package datapath

import (
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"pstorage/internal/smallfile"
)

//go:embed 59-pstorage-csi.rules
var udevRules []byte

// lvmEntries reject the devices that udevRules match. LVM applies the first entry that matches.
const lvmEntries = `"r|^/dev/nbd|", "r|^/dev/disk/by-pstorage/|"`

var (
	// lvmFilter matches a setting outside comments, up to its value.
	lvmFilter = regexp.MustCompile(`(?m)^[^#\n]*\bglobal_filter\s*=\s*`)
	// lvmList matches the beginning of a list with at least one entry.
	lvmList = regexp.MustCompile(`^\[(\s|#.*\n)*["']`)
)

// HideDevices keeps the udev and LVM of the host whose files are below root away from the devices
// of volumes. They would activate a guest's volume groups, and could corrupt them. A host without
// udev or LVM is left unchanged.
func HideDevices(root string) error {
	return errors.Join(installUdevRules(filepath.Join(root, "run/udev")), addLVMFilter(filepath.Join(root, "etc/lvm")))
}

// installUdevRules needs no reload, because udev checks its directories when it gets an event.
func installUdevRules(directory string) error {
	rules := filepath.Join(directory, "rules.d")
	switch err := os.Mkdir(rules, 0o755); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil && !errors.Is(err, fs.ErrExist):
		return err
	}
	return smallfile.Replace(filepath.Join(rules, "59-pstorage-csi.rules"), udevRules, 0o644)
}

func addLVMFilter(directory string) error {
	path := filepath.Join(directory, "lvmlocal.conf") // its setting overrides that of lvm.conf
	text, err := smallfile.Read(path, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !lvmFilter.Match(text) {
		path = filepath.Join(directory, "lvm.conf")
		text, err = smallfile.Read(path, smallfile.DefaultLimit)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	changed, understood := withLVMEntries(string(text))
	if changed == string(text) {
		return nil
	}
	// In a container, a link would lead to another file than on the host.
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || !understood {
		return fmt.Errorf("cannot edit %s; put %s first in its global_filter", path, lvmEntries)
	}
	return smallfile.Rewrite(path, []byte(changed), 0o644)
}

// withLVMEntries returns a configuration whose filter has lvmEntries. It understands only the usual
// forms of the setting, because a mistake could keep the host from booting.
func withLVMEntries(text string) (_ string, understood bool) {
	settings := lvmFilter.FindAllStringIndex(text, -1)
	if len(settings) == 0 {
		return text + "\ndevices {\n\tglobal_filter = [" + lvmEntries + "]\n}\n", true
	}
	before, value := text[:settings[0][1]], text[settings[0][1]:]
	switch list, _, _ := strings.Cut(value, "]"); {
	case len(settings) > 1:
		return "", false
	case strings.Contains(list, lvmEntries):
		return text, true
	case lvmList.MatchString(value):
		return before + "[" + lvmEntries + ", " + value[1:], true
	}
	return "", false
}
