package mount

import (
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
)

// mountOptions are the options of a mount, as /etc/fstab has them.
type mountOptions struct {
	flags   uintptr // of mount(2)
	remount bool
	noSpace *time.Duration
	cache   daemon.CacheOptions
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
	"strictatime": {set: unix.MS_STRICTATIME}, "nostrictatime": {clear: unix.MS_STRICTATIME},
	"lazytime": {set: unix.MS_LAZYTIME}, "nolazytime": {clear: unix.MS_LAZYTIME},
	"nosymfollow": {set: unix.MS_NOSYMFOLLOW}, "symfollow": {clear: unix.MS_NOSYMFOLLOW},
	"iversion": {set: unix.MS_I_VERSION}, "noiversion": {clear: unix.MS_I_VERSION},
	"silent": {set: unix.MS_SILENT}, "loud": {clear: unix.MS_SILENT},
	"dirsync": {set: unix.MS_DIRSYNC}, "nomand": {clear: unix.MS_MANDLOCK},
}

// alwaysOn are the options of FUSE that every mount has. mount(8) repeats them in a remount.
var alwaysOn = []string{"allow_other", "default_permissions", "nonempty", "user_id=0", "group_id=0", "seclabel"}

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
	if known, err := o.cache.ParseOne(name, value); known {
		return err
	}
	bits, isFlag := mountFlags[option]
	switch {
	case isFlag:
		o.flags = o.flags&^bits.clear | bits.set
	case option == "", slices.Contains(forMount, name), strings.HasPrefix(name, "x-"), name == "comment":
	case slices.Contains(alwaysOn, option), name == "max_read", strings.HasPrefix(name, "X-"):
	case option == "remount":
		o.remount = true
	case name == "fail-on-nospace":
		return o.parseNoSpace(value)
	default:
		return cmdutil.Usagef("unknown mount option %q", option)
	}
	return nil
}

// parseNoSpace takes the time after which writes fail that find the cluster full; none: at once.
func (o *mountOptions) parseNoSpace(value string) error {
	var after time.Duration
	if value != "" {
		var err error
		if after, err = time.ParseDuration(value); err != nil || after < 0 {
			return cmdutil.Usagef("invalid option fail-on-nospace=%s: must be a duration, such as 5m", value)
		}
	}
	o.noSpace = &after
	return nil
}
