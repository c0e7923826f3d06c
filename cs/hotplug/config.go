package hotplug

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"pstorage/cs/drive"
	"pstorage/meta/discovery"
)

// maxConfig limits the size of the configuration, in case a wrong path names a large file.
const maxConfig = 64 << 10

// Config is the content of hotplug.config.
type Config struct {
	Enabled    bool
	Cluster    string
	Tier       int
	LogFile    string // empty: none
	MountPath  string
	Filesystem string
	Devices    []string // patterns of device files, or of links to them; none: all local disks
}

// LoadConfig reads a configuration: lines of NAME=VALUE, where the value may be in quotes and #
// begins a comment. If there is no such file, hot plugging is not enabled.
func LoadConfig(path string) (Config, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return parseConfig("")
	}
	if err != nil {
		return Config{}, err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxConfig+1))
	if err != nil {
		return Config{}, err
	}
	if len(text) > maxConfig {
		return Config{}, fmt.Errorf("%s: the file is larger than %d KiB", path, maxConfig>>10)
	}
	// Editors on Windows write a byte order mark, and some write UTF-16.
	if text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text); err != nil {
		return Config{}, fmt.Errorf("%s: %w", path, err)
	}
	c, err := parseConfig(string(text))
	if err != nil {
		return Config{}, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

func parseConfig(text string) (Config, error) {
	c := Config{MountPath: "/pstorage/hotplug", Filesystem: "ext4"}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if err := c.parseLine(line); err != nil {
			return Config{}, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	if c.Enabled && c.Cluster == "" {
		return Config{}, errors.New("HOTPLUG_CLUSTER is not set; set it to the cluster that new chunk servers should join")
	}
	return c, nil
}

func (c *Config) parseLine(line string) error {
	name, value, ok := strings.Cut(line, "=")
	if !ok {
		return fmt.Errorf("%q is not in the form NAME=VALUE", line)
	}
	name = strings.TrimSpace(name)
	value, err := unquote(strings.TrimSpace(value))
	if err == nil {
		err = c.set(name, value)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// unquote returns a value without its quotes and without the comment after it.
func unquote(value string) (string, error) {
	if value == "" || value[0] != '"' && value[0] != '\'' {
		value, _, _ = strings.Cut(" "+value, " #")
		return strings.TrimSpace(value), nil
	}
	inside, rest, closed := strings.Cut(value[1:], value[:1])
	if rest = strings.TrimSpace(rest); !closed || rest != "" && rest[0] != '#' {
		return "", errors.New("the quotes must enclose the whole value")
	}
	return inside, nil
}

// set refuses unknown names: a mistyped HOTPLUG_DEVICES would select all disks.
func (c *Config) set(name, value string) (err error) {
	switch name {
	case "ENABLE_HOTPLUG":
		if c.Enabled = value == "yes"; !c.Enabled && value != "no" && value != "" {
			return fmt.Errorf("%q: must be yes or no", value)
		}
	case "HOTPLUG_CLUSTER":
		if c.Cluster = value; value != "" {
			return discovery.CheckName(value)
		}
	case "HOTPLUG_TIER":
		if c.Tier, err = strconv.Atoi(value); err != nil || c.Tier < 0 || c.Tier > 3 {
			return fmt.Errorf("%q: must be between 0 and 3", value)
		}
	case "HOTPLUG_LOG_FILE":
		if c.LogFile = value; value != "" {
			return checkAbsolute(value)
		}
	case "HOTPLUG_MOUNT_PATH":
		c.MountPath = filepath.Clean(value)
		return checkAbsolute(value)
	case "HOTPLUG_FILESYSTEM":
		c.Filesystem = value
		return drive.CheckFilesystem(value)
	case "HOTPLUG_DEVICES":
		return c.setDevices(value)
	default:
		return errors.New("unknown parameter")
	}
	return nil
}

func (c *Config) setDevices(value string) error {
	if c.Devices = strings.Fields(value); len(c.Devices) == 0 {
		return errors.New("the value is empty; omit the line to use all local disks")
	}
	for _, pattern := range c.Devices {
		if _, err := filepath.Match(pattern, ""); err != nil {
			return fmt.Errorf("%q: %w", pattern, err)
		}
		if err := checkAbsolute(pattern); err != nil {
			return err
		}
	}
	return nil
}

func checkAbsolute(path string) error {
	if !filepath.IsAbs(path) {
		return fmt.Errorf("%q: must be an absolute path", path)
	}
	return nil
}

// selected returns those of the disks that may be looked at.
func (c Config) selected(disks []drive.Disk) []drive.Disk {
	named := map[drive.Disk]bool{}
	for _, pattern := range c.Devices {
		paths, _ := filepath.Glob(pattern) // set has checked it
		for _, path := range paths {
			if d, err := drive.Find(path); err == nil {
				named[d] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(disks), func(d drive.Disk) bool {
		if len(c.Devices) == 0 {
			return d.NotLocal() != ""
		}
		return !named[d]
	})
}
