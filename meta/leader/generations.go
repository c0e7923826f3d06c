package leader

import (
	"context"
	"fmt"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// noteInterval is how often the leader commits when each chunk server's folder last changed, and
// how many heartbeats its process had sent by then. This leader hears both with every heartbeat;
// the next leader starts from the committed record.
const noteInterval = 2 * time.Second

// noteChanges keeps that record, so that every later leader notices a folder or a process that was
// set back in time.
func (l *Leader) noteChanges(ctx context.Context) {
	retry.Every(ctx.Done(), noteInterval, nil, func() {
		if err := l.noteChanged(ctx); err != nil && ctx.Err() == nil {
			l.log.Warn("cannot record chunk server generations", "error", err)
		}
	})
}

// noteChanged commits what has changed since the last record. A process that writes also changes
// its folder, so the time of the change is enough to compare.
func (l *Leader) noteChanged(ctx context.Context) error {
	var changed fsmpb.ServersChanged
	var unknown []*sessions.Session // their generations are not on record
	err := l.View(func(v *fsm.View) error {
		changed.Downtimes = l.sessions.Downtimes(v)
		for server, g := range l.sessions.Generations() {
			is := v.Server(server)
			switch {
			case is == nil || is.Dropped:
			case is.Generation.GetToken() != g.Token:
				if s := l.sessions.Get(server); s != nil {
					unknown = append(unknown, s)
				}
			case g.Changed > is.Generation.Changed: // the server may have ended since
				now := &fsmpb.ServerChanged{Id: server, Token: g.Token, Changed: g.Changed, Beats: g.Beats}
				changed.Servers = append(changed.Servers, now)
			}
		}
		return nil
	})
	for _, s := range unknown {
		if err == nil {
			err = l.sessions.Record(ctx, s, l)
		}
	}
	if err == nil && len(changed.Servers)+len(changed.Downtimes) > 0 {
		_, err = l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ServersChanged{ServersChanged: &changed}})
	}
	return err
}

// duplicatesOf lists the copies of a server's folder that ask to be let in.
func (l *Leader) duplicatesOf(server uint32) (out []*metapb.Duplicate) {
	for _, d := range l.sessions.Duplicates() {
		if d.Server == server {
			out = append(out, d.Message())
		}
	}
	return out
}

// copies tells of folders that are copies of a chunk server's, and in use.
func (l *Leader) copies(v *fsm.View, add func(health.Condition)) {
	for _, d := range l.sessions.Duplicates() {
		is := v.Server(d.Server)
		if is == nil || is.Dropped {
			continue
		}
		there := fmt.Sprintf("%s on %s", d.Folder, d.Host)
		original := fmt.Sprintf("%s on %s", is.Generation.GetFolder(), is.Generation.GetHost())
		c := health.Condition{Code: catalog.ChunkServerCopied, Kind: health.ChunkServer, Object: number(d.Server), Since: d.Since,
			What:   fmt.Sprintf("{is|are} running from %s. A duplicate in %s was refused", original, there),
			Advice: fmt.Sprintf("stop the process that uses %s, and delete that directory", there)}
		if !d.Live {
			c.What = fmt.Sprintf("{is|are} down. An outdated copy in %s was refused because it lacks the data written since %s",
				there, d.AsOf.UTC().Format(time.DateTime))
			c.Advice = fmt.Sprintf("start the server from %s; if that directory is permanently lost, stop the other process "+
				`and run "pstorage cs-recover -r %s" on its host`, original, d.Folder)
		}
		add(c)
	}
}
