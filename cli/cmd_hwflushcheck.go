package cli

import (
	"time"

	"github.com/spf13/cobra"
)

// flushCheckOptions are the flags of hwflush-check.
type flushCheckOptions struct {
	listen   bool
	address  string
	server   string
	dir      string
	threads  int
	codeFile string
	duration time.Duration
}

func (a *app) flushCheckCommand() *cobra.Command {
	var o flushCheckOptions
	cmd := &cobra.Command{
		Use: "hwflush-check -l | -s HOST -d DIR [-t THREADS]", Short: "Find out whether a disk keeps what it has flushed when the power fails",
		Long: `Find out whether a disk keeps flushed data through a power cut. It takes two machines, and no cluster.

1. Start the server (-l) on a machine that keeps its power. It shows a code.
2. Start the client (-s, -d) on the machine with the disk. The first time, it asks for the code.
3. After 15 seconds or more, pull that machine's plug. The reset button is not enough.
4. Start the machine, and the client with the same command.

The client tells the server of each block that the disk has flushed. If one of them is missing afterwards, both say "cache error detected!", and the client ends with
exit code 6. Otherwise it begins the next round. Ctrl-C ends the check and removes its files.`,
		Example: "  pstorage hwflush-check -l\n  pstorage hwflush-check -s pstorage1.example.com -d /mnt/test -t 10",
		Args:    exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.listen, "listen", "l", false, "be the server")
	flags.StringVarP(&o.address, "address", "a", "", "`HOST[:PORT]` at which the server listens (default: all addresses, port 32000)")
	flags.StringVarP(&o.server, "server", "s", "", "be the client of the server at `HOST[:PORT]`")
	flags.StringVarP(&o.dir, "directory", "d", "", "`DIR` on the disk to check")
	flags.IntVarP(&o.threads, "threads", "t", 10, "number of writers, each with a file of 4 MiB")
	flags.StringVar(&o.codeFile, "code-file", "", "`FILE` with the server's code (default: /var/lib/pstorage/hwflush-check.code)")
	flags.DurationVar(&o.duration, "time", 0, "end the check after writing for `TIME` (default: go on until the power fails)")
	return cmd
}
