package provision

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/meta/config"
)

// RequiredParameter is the cluster parameter that require-encryption sets.
const RequiredParameter = "encryption.required"

// Detached returns an environment with connections and streams of its own.
func Detached(env *cmdutil.Env, diagnostics io.Writer) *cmdutil.Env {
	return &cmdutil.Env{In: &bytes.Buffer{}, Out: io.Discard, Err: diagnostics, Getenv: env.Getenv,
		Dial: env.Dial, Networks: env.Networks, Answers: env.Answers}
}

// Glance returns the status of a cluster that may not exist yet, or that this host has yet to join.
// It does not wait long, and leaves no connection behind that lacks the host's later credentials.
func Glance(ctx context.Context, env *cmdutil.Env) (views.Status, error) {
	return ask(ctx, env, env.Cluster, host.StateTimeout)
}

func ask(ctx context.Context, env *cmdutil.Env, cluster string, timeout time.Duration) (views.Status, error) {
	inner := Detached(env, io.Discard)
	if inner.Cluster, inner.Timeout = cluster, timeout; cluster == env.Cluster {
		inner.Servers = env.Servers
	}
	defer inner.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return inner.Admin().Status(ctx, 0)
}

// RefusePlain fails if the cluster requires encryption. what is the disk or directory that lacks
// it. A cluster that does not answer, or does not exist yet, requires nothing.
func RefusePlain(ctx context.Context, env *cmdutil.Env, what string) error {
	if status, _ := Glance(ctx, env); config.Parse(status.Config).RequireEncryption {
		return Refusef(`the cluster requires encryption, and %s is not encrypted; import the key with "pstorage disk-key import", `+
			`and use a disk that "pstorage disk add" or "pstorage prepare-drive --encrypt" has formatted`, what)
	}
	return nil
}

// CheckEncrypted fails if the cluster requires encryption, and a directory lacks it. Empty names
// are ignored.
func CheckEncrypted(ctx context.Context, env *cmdutil.Env, dirs ...string) error {
	if i := slices.IndexFunc(dirs, func(dir string) bool { return dir != "" && !IsEncrypted(env, dir) }); i >= 0 {
		return RefusePlain(ctx, env, dirs[i])
	}
	return nil
}

// Execute runs make-cs or make-mds for the cluster, and reports its warnings as progress.
func Execute(ctx context.Context, env *cmdutil.Env, progress plan.Progress, args ...string) error {
	args = append(args, "-c", env.Cluster, "--timeout", env.Timeout.String())
	if len(env.Servers) > 0 {
		args = append(args, "-b", strings.Join(env.Servers, ","))
	}
	settings, _ := host.Settings(env) // then there are none
	if env.Insecure || strings.Contains(settings.Get("CSD_ARGS"), "--insecure-network") {
		args = append(args, "--insecure-network")
	}
	var said bytes.Buffer
	if code := env.Execute(ctx, Detached(env, &said), args); code != cmdutil.ExitOK {
		return cmdutil.Coded(code, errors.New(strings.TrimSpace(said.String())))
	}
	for line := range strings.Lines(said.String()) {
		progress("%s", strings.TrimSpace(line))
	}
	return nil
}
