package transfer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// TempResource is something that a command makes only for itself, and removes when it ends. If the
// command is killed, another process, which it has started before, removes it. A resource is
// reported to that process before it is requested, since nobody can know whether an interrupted
// request succeeds.
type TempResource struct {
	Snapshot []byte `json:"snapshot,omitempty"` // its id
	Export   string `json:"export,omitempty"`   // the file to which the snapshot is exported; if the export has begun, both stay so that the same command can continue
	Volume   string `json:"volume,omitempty"`   // its path
	Import   []byte `json:"import,omitempty"`   // id of the import that has made the volume
	File     string `json:"file,omitempty"`
	Done     bool   `json:"done,omitempty"` // the command has removed everything itself
}

const CleanUpName = "clean-up"

// trackTemp reports a resource to the process that removes it if this one is killed. In all other
// cases the command removes it itself.
func trackTemp(env *cmdutil.Env, l TempResource) error {
	if env.StartCleaner == nil {
		return nil
	}
	if env.Left == nil {
		to, err := env.StartCleaner(env)
		if err != nil {
			return fmt.Errorf("start what cleans up if this command is killed: %w", err)
		}
		env.Left = to
	}
	return json.NewEncoder(env.Left).Encode(l)
}

// UntrackTemp ends that process.
func UntrackTemp(env *cmdutil.Env) {
	if env.Left != nil {
		_ = json.NewEncoder(env.Left).Encode(TempResource{Done: true}) // without this message it looks for resources that are gone
		_ = env.Left.Close()
		env.Left = nil
	}
}

// StartCleaner implements app.startCleaner: it starts this program again, in a session of its own.
func StartCleaner(env *cmdutil.Env) (io.WriteCloser, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := []string{CleanUpName, "--timeout", env.Timeout.String()}
	if env.Cluster != "" {
		args = append(args, "-c", env.Cluster)
	}
	if len(env.Servers) > 0 {
		args = append(args, "-b", strings.Join(env.Servers, ","))
	}
	cmd := exec.Command(program, args...)
	cmd.Args[0], cmd.Dir, cmd.SysProcAttr = cmdutil.ProgramName, "/", &syscall.SysProcAttr{Setsid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return in, cmd.Process.Release()
}

func CleanUpCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: CleanUpName, Short: "Take away what a command that was killed has left", Hidden: true,
		Long:    "Export, import and convert start this themselves. It reads what they make from standard input, and takes it away if that ends without a word.",
		Example: "  pstorage clean-up < /dev/null",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var all []TempResource
			for in := json.NewDecoder(env.In); ; {
				var l TempResource
				if err := in.Decode(&l); errors.Is(err, io.EOF) {
					break
				} else if err != nil {
					return cmdutil.Usagef("standard input: %w", err)
				}
				if l.Done {
					return nil
				}
				all = append(all, l)
			}
			return cleanUp(cmd.Context(), env, all)
		},
	}
}

const (
	// cleanUpTime is how long the process tries to remove the resources: a volume's lease lasts for
	// some more seconds, and a requested snapshot may still appear.
	cleanUpTime  = 30 * time.Second
	cleanUpPause = time.Second
)

// cleanUp removes all resources, and repeats what fails.
func cleanUp(ctx context.Context, env *cmdutil.Env, all []TempResource) error {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTime)
	defer cancel()
	meta, closer, err := env.Connect()
	if err != nil {
		return err
	}
	defer closer.Close()
	var errs []error
	for _, l := range slices.Backward(all) { // a file comes first in the list, and may be claimed for long
		errs = append(errs, l.retryRemove(ctx, meta))
	}
	return errors.Join(errs...)
}

// retryRemove removes a resource as soon as that is possible. One that does not exist may still
// appear.
func (l TempResource) retryRemove(ctx context.Context, meta metapb.MetaClient) error {
	for {
		err := l.remove(ctx, meta)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(cleanUpPause):
		case <-ctx.Done():
			if status.Code(err) == codes.NotFound {
				return nil
			}
			return err
		}
	}
}

// remove removes a file, a snapshot or a volume, unless it has become something else. A file stays
// claimed until the tool that the killed command has started, and that shares its descriptor, has
// ended, too.
func (l TempResource) remove(ctx context.Context, meta metapb.MetaClient) error {
	if l.File != "" {
		return removeAbandoned(l.File)
	}
	if l.Snapshot != nil {
		if isPartialOf(l.Export, &metapb.Snapshot{Id: l.Snapshot}) {
			return nil
		}
		_, err := meta.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: l.Snapshot})
		return err
	}
	file, err := meta.Lookup(ctx, &metapb.LookupRequest{Path: l.Volume})
	if err != nil || !bytes.Equal(file.GetIncoming().GetSnapshot(), l.Import) {
		return err
	}
	_, err = meta.Remove(ctx, &metapb.RemoveRequest{Path: l.Volume, Identity: file.GetIdentity(), Force: true})
	return err
}

// takenBy matches the description of temporary snapshots. It names the process, and its host, that
// would delete them.
var takenBy = regexp.MustCompile(`^taken by \w+, process (\d+) of (.+)$`)

func TakenNow(env *cmdutil.Env, command string) string {
	host, err := env.Admin().ThisHost()
	if err != nil {
		return "taken by " + command // only a process that outlives this one deletes it
	}
	return fmt.Sprintf("taken by %s, process %d of %s", command, os.Getpid(), cmp.Or(host.ID, host.Name))
}

// DropAbandoned deletes the temporary snapshots of a volume whose commands ran on this host and
// were killed, together with the processes that could have deleted them: for example by a power
// failure.
func DropAbandoned(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, path string) {
	host, err := env.Admin().ThisHost()
	if err != nil {
		return
	}
	reply, err := meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: path})
	if err != nil {
		return // the command itself reports such an error
	}
	for _, s := range reply.GetSnapshots() {
		by := takenBy.FindStringSubmatch(s.GetDescription())
		if by == nil || by[2] != cmp.Or(host.ID, host.Name) || s.GetName() != "" || s.GetProtected() {
			continue
		}
		if process, err := strconv.Atoi(by[1]); err == nil && errors.Is(syscall.Kill(process, 0), syscall.ESRCH) {
			_ = dropSnapshot(env, meta, s) // the next run tries again
		}
	}
}
