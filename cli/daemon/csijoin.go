package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"
	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/internal/retry"
)

// joinInterval is the pause between attempts to join with a token.
const joinInterval = 5 * time.Second

// membership tracks whether this host has joined its cluster. It is also a connection to the
// metadata servers, which fails until then.
type membership struct {
	env     *cmdutil.Env
	failure atomic.Pointer[error]
	joined  chan struct{}
}

// joinInBackground joins the cluster with a token, unless this host has a certificate or the file
// name is empty. It retries until the context ends, so that a corrected file takes effect.
func joinInBackground(ctx context.Context, env *cmdutil.Env, tokenFile string, log *slog.Logger) *membership {
	m := &membership{env: env, joined: make(chan struct{})}
	if tokenFile == "" || hasJoined(env) {
		close(m.joined)
		return m
	}
	m.failure.Store(new(admin.Errorf(admin.Unavailable, "this host is still joining cluster %s", env.Cluster)))
	go func() {
		for {
			err := joinOnce(ctx, env, tokenFile)
			if err == nil {
				log.Info("joined the cluster", "cluster", env.Cluster)
				m.failure.Store(nil)
				close(m.joined)
				return
			}
			if earlier := m.failure.Swap(&err); (*earlier).Error() != err.Error() {
				log.Error("cannot join the cluster; retrying", "error", err)
			}
			if retry.Sleep(ctx, joinInterval) != nil {
				return
			}
		}
	}()
	return m
}

func hasJoined(env *cmdutil.Env) bool { return env.Admin().MachineIn(env.Cluster)() != nil }

// joinOnce runs auth-node. The lock keeps the daemons of one host from joining twice.
func joinOnce(ctx context.Context, env *cmdutil.Env, tokenFile string) error {
	if err := cmdutil.MakeDir(env.Layout().Lib); err != nil {
		return err
	}
	lock := flock.New(filepath.Join(env.Layout().Lib, "join.lock"))
	if _, err := lock.TryLockContext(ctx, joinInterval/50); err != nil {
		return err
	}
	defer lock.Close()
	if hasJoined(env) {
		return nil
	}
	var said bytes.Buffer
	quiet := &cmdutil.Env{In: &bytes.Buffer{}, Out: io.Discard, Err: &said, Getenv: env.Getenv, Answers: env.Answers}
	if env.Execute(ctx, quiet, append(clusterArgs(env), "--json", "auth-node", "--token-file", tokenFile)) == 0 {
		return nil
	}
	failure := cmdutil.Diagnostic{Code: admin.Failed, Message: lastLine(said.String())}
	_ = json.Unmarshal([]byte(failure.Message), &failure) // other text is reported as it is
	return admin.Errorf(failure.Code, "%s", failure.Message)
}

// err returns the reason why this host has not joined.
func (m *membership) err() error {
	if failure := m.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

func (m *membership) conn() (*admin.Conn, error) {
	if err := m.err(); err != nil {
		return nil, err
	}
	return m.env.Admin().Conn()
}

// Invoke implements grpc.ClientConnInterface.
func (m *membership) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	conn, err := m.conn()
	if err != nil {
		return err
	}
	return conn.Client.Invoke(ctx, method, request, reply, options...)
}

// NewStream implements grpc.ClientConnInterface.
func (m *membership) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := m.conn()
	if err != nil {
		return nil, err
	}
	return conn.Client.NewStream(ctx, desc, method, options...)
}
