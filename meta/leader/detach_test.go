package leader_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/daemons"
)

// probedDaemon answers the leader's probes until it is frozen.
type probedDaemon struct {
	grpc.ServerStream
	ctx    context.Context
	says   chan *metapb.FromDaemon
	frozen atomic.Bool
}

func (d *probedDaemon) Context() context.Context { return d.ctx }

func (d *probedDaemon) Recv() (*metapb.FromDaemon, error) {
	select {
	case m := <-d.says:
		return m, nil
	case <-d.ctx.Done():
		return nil, d.ctx.Err()
	}
}

func (d *probedDaemon) Send(m *metapb.ToDaemon) error {
	if !d.frozen.Load() {
		d.says <- &metapb.FromDaemon{Vitals: &metapb.Vitals{Probe: m.Probe, ClockUnixUs: time.Now().UnixMicro()}}
	}
	return nil
}

func TestACSINodeIsFencedAsDeadOnlyWhenItIsSilent(t *testing.T) {
	for _, kind := range []string{daemons.CSIDriver, daemons.CSIDataPath} {
		play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
			d := &probedDaemon{ctx: t.Context(), says: make(chan *metapb.FromDaemon, 2)}
			d.says <- &metapb.FromDaemon{Hello: &metapb.Daemon{Id: "id", Kind: kind, Host: "node", Name: daemons.NameOnHost("a@b", "node")}}
			go func() { _ = c.Leader().Daemons().Attend(d) }()
			stateAfterAttaching := func(host string) metapb.Attachment_State {
				t.Helper()
				request := &metapb.AttachVolumeRequest{Path: "/f", Host: &metapb.HostName{Name: host, Id: host}, FenceDead: true}
				if _, err := c.Leader().AttachVolume(t.Context(), request); err != nil {
					t.Fatal(err)
				}
				list, err := c.Leader().ListAttachments(t.Context(), &metapb.ListAttachmentsRequest{Path: "/f", Host: "node"})
				if err != nil {
					t.Fatal(err)
				}
				return list.Attachments[0].Attachment.State
			}
			stateAfterAttaching("node")
			time.Sleep(time.Minute)
			if state := stateAfterAttaching("other"); state != metapb.Attachment_ATTACHED {
				t.Errorf("a node whose %s answers is %v", kind, state)
			}
			d.frozen.Store(true)
			if state := stateAfterAttaching("other"); state != metapb.Attachment_DETACHED {
				t.Errorf("a node whose %s is frozen is %v", kind, state)
			}
		})
	}
}
