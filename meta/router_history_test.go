package meta

import (
	"cmp"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

func TestTheHistoryOutlivesItsLeaderAndARestartOfAllServers(t *testing.T) {
	effort.Slow(t)
	c := found(t, 3)
	earlier := &metapb.Sample{StartUnix: time.Now().Add(-time.Hour).Truncate(time.Minute).Unix(), Readings: 6, Clients: 7}
	data, _ := proto.Marshal(earlier)
	await(t, "a minute is written", func() bool {
		var l *leading
		for _, s := range c.up() {
			l = cmp.Or(l, s.leader.Load())
		}
		if l == nil {
			return false
		}
		_, err := l.Propose(within(t), &fsmpb.Command{Command: &fsmpb.Command_RecordSample{RecordSample: &fsmpb.RecordSample{Sample: data}}})
		return err == nil
	})
	kept := func() bool {
		r, err := c.client().GetHistory(within(t), &metapb.GetHistoryRequest{})
		return err == nil && len(r.Samples) > 0 && proto.Equal(r.Samples[0], earlier)
	}
	first := c.leader()
	c.stop(first)
	await(t, "the next leader has it", kept)
	for i := range 3 {
		if i != first {
			c.stop(i)
		}
	}
	for i := range 3 {
		c.start(i)
	}
	await(t, "it is there after the restart", kept)
}
