package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/admin"
	"pstorage/admin/report"
	"pstorage/cli/cmdutil"
	"pstorage/cli/systemd"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

const (
	// metadataStopDelay lets the leader deliver its other orders, and its reply, while it has a
	// quorum.
	metadataStopDelay = time.Second
	// confirmTimeout limits the request to systemd, and the confirmation to the leader.
	confirmTimeout = 4 * time.Second
)

// orders carries out what the metadata leader asks of this process.
type orders struct {
	env      *cmdutil.Env
	self     *report.Process
	log      *slog.Logger
	end      func() // begins an orderly exit
	stopping atomic.Bool
}

func (o *orders) obey(ctx context.Context, order *metapb.DaemonOrder) error {
	switch task := order.Task.(type) {
	case *metapb.DaemonOrder_Connect:
		conn, err := (&net.Dialer{Timeout: daemons.ConnectTimeout}).DialContext(ctx, "tcp", task.Connect)
		if err == nil {
			conn.Close()
		}
		return err
	case *metapb.DaemonOrder_OpenRepository:
		return o.env.Admin().TryRegistration(ctx, task.OpenRepository)
	case *metapb.DaemonOrder_Stop:
		if !o.stopping.Swap(true) {
			o.stop()
		}
		return nil
	}
	return errors.New("this version does not know the order")
}

// stop ends the process as "systemctl stop" does. If it merely exited, systemd would restart it.
func (o *orders) stop() {
	o.log.Info("the cluster is shutting down")
	if o.self.Daemon.Kind == daemons.MetadataServer {
		time.Sleep(metadataStopDelay)
	}
	if unit := systemd.OwnUnit(); unit != "" && o.env.Root() == "" {
		ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
		defer cancel()
		err := systemd.BeginStop(ctx, unit)
		if err == nil {
			return
		}
		o.log.Warn("cannot stop the unit; systemd may restart this daemon", "unit", unit, "error", err)
	}
	if o.self.Daemon.Kind == daemons.Mount { // it unmounts on a signal, unless it is in use
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM) // a process may signal itself
		return
	}
	o.end() // no signal, because a second one, from systemd, would kill the process while it flushes
}

// confirmStop reports the result of closing to the leader, if that has ordered it, and returns it.
func (o *orders) confirmStop(result error) error {
	if !o.stopping.Load() || o.self.Daemon.Kind == daemons.MetadataServer {
		return result
	}
	in := &metapb.ConfirmStopRequest{Id: o.self.Daemon.Id}
	if result != nil {
		in.Error = daemons.Literal(result.Error())
	}
	ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
	defer cancel()
	err := o.env.Admin().Call(ctx, func(ctx context.Context, conn *admin.Conn) error {
		_, err := metapb.NewDaemonsClient(conn.Client).ConfirmStop(ctx, in)
		return err
	})
	if err != nil {
		o.log.Warn("cannot confirm the stop to the metadata leader", "error", err)
	}
	return result
}
