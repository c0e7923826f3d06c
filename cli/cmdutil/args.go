package cmdutil

import (
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/blockstore/block"
	"pstorage/target/fuse"
)

// WithPort adds a default port to HOST.
func WithPort(address string, port int) (string, error) {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address, nil
	}
	host := address
	if in, ok := strings.CutPrefix(address, "["); ok && strings.HasSuffix(in, "]") {
		host = strings.TrimSuffix(in, "]")
	}
	if net.ParseIP(host) == nil && host != "localhost" {
		return "", Usagef("invalid address %q: expected IP or IP:PORT, such as 127.0.0.1:%d", address, port)
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}

// mountHelper is the name by which mount(8) starts this program.
const mountHelper = "mount." + fuse.TypeName

// ParseVolumeSize parses the size of a volume, which must be a multiple of the sector size.
func ParseVolumeSize(text string) (uint64, error) {
	if text == "" {
		return 0, Usagef("no size specified; use -s SIZE, such as -s 10G")
	}
	n, err := size.Parse(text)
	if err != nil {
		return 0, Coded(ExitUsage, err)
	}
	if n == 0 || n%block.SectorSize != 0 {
		return 0, Usagef("size %s: must be a positive multiple of %d bytes", text, block.SectorSize)
	}
	return n, nil
}

// ProgramName is the name of the program, whatever it was started as.
const ProgramName = "pstorage"

// OwnNames are other names of the binary, and the sub-commands that they stand for.
var OwnNames = map[string][]string{
	"ploop": {"ploop"}, "mount.ploop": {"ploop", "mount.ploop"}, "shaman": {"shaman"}, mountHelper: {"mount"},
	"prepare_pstorage_drive": {"prepare-drive"},
}

// Exactly requires the named arguments and no others.
func Exactly(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < len(names):
			return Usagef("%s is missing", names[len(args)])
		case len(args) > len(names):
			return Usagef("unexpected argument %q", args[len(names)])
		}
		return nil
	}
}

// AtLeast requires the named arguments and allows more.
func AtLeast(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) < len(names) {
			return Usagef("%s is missing", names[len(args)])
		}
		return nil
	}
}

// AtMost allows up to n arguments.
func AtMost(n int) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) > n {
			return Usagef("unexpected argument %q", args[n])
		}
		return nil
	}
}

// DaemonFlags adds the flags of every command that listens.
func (env *Env) DaemonFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&env.Insecure, "insecure-network", false,
		"allow unencrypted, unauthenticated connections on addresses other than loopback")
	cmd.Flags().StringVar(&env.LogLevel, "log-level", "info", "minimum `LEVEL` to log: debug, info, warn or error")
}

// DefaultRoomWait is shorter than the time that clients wait: by default, Linux gives up a SCSI
// command after 30 s.
const DefaultRoomWait = 20 * time.Second

const noSpaceFlag = "fail-on-nospace"

// RoomFlag adds --fail-on-nospace. Without a value it means at once.
func RoomFlag(cmd *cobra.Command, wait *time.Duration) {
	cmd.Flags().DurationVar(wait, noSpaceFlag, DefaultRoomWait,
		"when the cluster is full, fail writes after `TIME` (--fail-on-nospace=5m), or immediately if the flag has no value; "+
			"without the flag, mapped devices and NVMe hosts wait until there is space")
	cmd.Flags().Lookup(noSpaceFlag).NoOptDefVal = "0s"
}

// WaitsForSpace reports whether clients that cannot handle ENOSPC wait without a limit. They do
// unless --fail-on-nospace is given.
func WaitsForSpace(cmd *cobra.Command) bool { return !cmd.Flags().Changed(noSpaceFlag) }

// MetricsFlag adds --metrics.
func MetricsFlag(cmd *cobra.Command, address *string) {
	cmd.Flags().StringVar(address, "metrics", "", "serve Prometheus /metrics and /debug/pprof at `HOST:PORT`")
}

// IfGiven returns value if the named flag is on the command line, and nil otherwise.
func IfGiven[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}
