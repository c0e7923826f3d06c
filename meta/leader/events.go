package leader

import (
	"context"
	"os"
	"strings"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/scrubpb"
)

// Report has the cluster's log say that something has happened. It never blocks.
func (l *Leader) Report(e events.Event) { l.events.Report(e) }

// FlushEvents commits the events that were reported last.
func (l *Leader) FlushEvents(ctx context.Context) { l.events.Write(ctx) }

// beginEvents sets up the log of events, and the daemons that report to it.
func (l *Leader) beginEvents() {
	here, _ := os.Hostname() // without a name, no host is taken for this one
	l.events, l.daemons = events.New(l, l.log), daemons.New(here, l.Done(), l)
	l.daemons.EndedHere = l.consensus.EndedClient()
	l.Watch(l.daemons.Conditions)
	l.Watch((&daemons.MirrorListeners{Daemons: l.daemons}).Conditions)
	_ = l.View(l.excuses.recall) // if that fails, this leader is ending
}

// reportLosses reports the committed changes that give data up.
func (l *Leader) reportLosses(files []*fsmpb.FileChanges, outcomes []fsm.Outcome) {
	for _, f := range files {
		for _, c := range f.Changes {
			if len(outcomes) == 0 {
				return
			}
			done := outcomes[0].Err == nil
			if outcomes = outcomes[1:]; done && c.LostBlocks > 0 {
				l.reportOf(f.File, "data-lost",
					"{has|have} lost blocks because no valid replica was left. Reads of these blocks fail until they are "+
						"overwritten (get-attr shows their number)")
			} else if done && c.Outdated && c.Revived != 0 {
				l.reportOf(f.File, "data-lost", "{has|have} returned to older data in some chunks, because an administrator ran recover-outdated")
			} else if done && c.Outdated {
				l.reportOf(f.File, "data-lost", "may have lost even flushed writes, because the last replica of a chunk has lost its journal or is an old copy")
			} else if done && c.Lost && !l.allDurable(f.File) {
				l.reportOf(f.File, "data-lost", "may have lost unflushed writes because no replica of a chunk is known to have kept them")
			}
		}
	}
}

// RecordTornBlocks implements recovery.Leader.
func (l *Leader) RecordTornBlocks(ctx context.Context, k fsm.ChunkKey) error {
	c := &scrubpb.LossChange{Keeping: &scrubpb.Chunk{File: k.File, Index: k.Index}}
	_, err := l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangeLosses{ChangeLosses: c}})
	return err
}

func (l *Leader) allDurable(file uint64) (durable bool) {
	_ = l.View(func(v *fsm.View) error { // if that fails, this leader is ending
		durable = v.LostWrites().AllDurable(file, v.Node(file))
		return nil
	})
	return durable
}

// reportOf reports an event of a volume.
func (l *Leader) reportOf(file uint64, code, what string) {
	_ = l.View(func(v *fsm.View) error { // if that fails, this leader is ending
		if f, err := v.File(file); err == nil {
			l.Report(events.Event{Code: code, Objects: []string{strings.TrimPrefix(f.Path, "/")}, What: what})
		}
		return nil
	})
}

// Parameters returns the cluster's parameters, by name.
func (l *Leader) Parameters() (out map[string]string) {
	_ = l.View(func(v *fsm.View) error { out = config.All(v.Config()); return nil })
	return out
}

// ListEvents lists the cluster's log.
func (l *Leader) ListEvents(_ context.Context, in *metapb.ListEventsRequest) (out *metapb.ListEventsReply, err error) {
	err = l.View(func(v *fsm.View) error { out = events.List(v, in); return nil })
	return out, Status(err)
}
