package cli

import (
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// mountOptions are the options of a mount, as /etc/fstab has them.
type mountOptions struct {
	flags   uintptr // of mount(2)
	noSpace *time.Duration
	cache   cacheOptions
}

// mountFlags has the options that mount(2) knows as bits. Those of clear turn bits off.
var mountFlags = map[string]struct{ set, clear uintptr }{
	"ro": {set: unix.MS_RDONLY}, "rw": {clear: unix.MS_RDONLY},
	"nosuid": {set: unix.MS_NOSUID}, "suid": {clear: unix.MS_NOSUID},
	"nodev": {set: unix.MS_NODEV}, "dev": {clear: unix.MS_NODEV},
	"noexec": {set: unix.MS_NOEXEC}, "exec": {clear: unix.MS_NOEXEC},
	"noatime": {set: unix.MS_NOATIME}, "atime": {clear: unix.MS_NOATIME},
	"nodiratime": {set: unix.MS_NODIRATIME}, "diratime": {clear: unix.MS_NODIRATIME},
	"relatime": {set: unix.MS_RELATIME}, "norelatime": {clear: unix.MS_RELATIME},
	"sync": {set: unix.MS_SYNCHRONOUS}, "async": {clear: unix.MS_SYNCHRONOUS},
}

// forMount are the options of /etc/fstab that concern mount(8) and systemd alone.
var forMount = []string{"defaults", "auto", "noauto", "nofail", "_netdev", "user", "nouser", "users", "owner", "group"}

// parse takes the options of one -o, with commas between them.
func (o *mountOptions) parse(text string) error {
	for option := range strings.SplitSeq(text, ",") {
		if err := o.parseOne(strings.TrimSpace(option)); err != nil {
			return err
		}
	}
	return nil
}

func (o *mountOptions) parseOne(option string) error {
	name, value, _ := strings.Cut(option, "=")
	if known, err := o.cache.parseOne(name, value); known {
		return err
	}
	bits, isFlag := mountFlags[option]
	switch {
	case isFlag:
		o.flags = o.flags&^bits.clear | bits.set
	case option == "", slices.Contains(forMount, name), strings.HasPrefix(name, "x-"), name == "comment":
	case name == "fail-on-nospace":
		return o.parseNoSpace(value)
	default:
		return usagef("mount option %q is unknown", option)
	}
	return nil
}

// parseNoSpace takes the time after which writes fail that find the cluster full; none: at once.
func (o *mountOptions) parseNoSpace(value string) error {
	var after time.Duration
	if value != "" {
		var err error
		if after, err = time.ParseDuration(value); err != nil || after < 0 {
			return usagef("fail-on-nospace=%s: must be a time, for example 5m", value)
		}
	}
	o.noSpace = &after
	return nil
}
