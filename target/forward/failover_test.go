package forward

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

func TestADeviceJudgesWhatItHasMissedBetweenTwoHolders(t *testing.T) {
	for name, x := range map[string]struct {
		confirmed, silence time.Duration // in seconds
		goodbye            bool
		epoch              uint64
		want               gap
	}{
		"the same holder judges itself": {silence: 60, epoch: 1, want: noGap},
		"a slow handover":               {silence: 60, goodbye: true, epoch: 2, want: noGap},
		"a holder in between":           {silence: 60, goodbye: true, epoch: 3, want: missedWrites},
		"the holder restarts":           {silence: 1, epoch: 2, want: missedNames},
		"the holder dies":               {confirmed: 6, silence: 7, epoch: 2, want: missedHolder},
		"the holder is unreachable":     {confirmed: 59, silence: 60, epoch: 2, want: missedWrites},
		"this host is cut off":          {confirmed: 1, silence: 4, epoch: 2, want: missedWrites},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &contact{epoch: 1, lastHeard: time.Now(), goodbye: x.goodbye}
			c.confirm(1, time.Now().Add(x.confirmed*time.Second))
			time.Sleep(x.silence * time.Second)
			if got := c.resume(x.epoch); got != x.want {
				t.Errorf("%s: gap %d, want %d", name, got, x.want)
			}
		})
	}
}

func TestTheHeartbeatsOfAHolderDoNotVouchForUnansweredRequests(t *testing.T) {
	for name, x := range map[string]struct {
		confirmed, waited time.Duration // in seconds
		goodbye           bool
		epoch             uint64
		want              gap
	}{
		"the same holder orders them":  {waited: 60, epoch: 1, want: noGap},
		"a short wait":                 {confirmed: 2, waited: 2, epoch: 2, want: missedNames},
		"a prompt goodbye":             {waited: 2, goodbye: true, epoch: 2, want: noGap},
		"a late goodbye":               {waited: 4, goodbye: true, epoch: 2, want: missedWrites},
		"the holder is cut off":        {confirmed: 59, waited: 60, epoch: 2, want: missedHolder},
		"both hosts are cut off":       {waited: 7, epoch: 2, want: missedWrites},
		"this host is cut off as well": {confirmed: 5, waited: 60, epoch: 2, want: missedWrites},
	} {
		synctest.Test(t, func(t *testing.T) {
			sent := time.Now()
			time.Sleep(x.waited * time.Second)
			c := &contact{epoch: 1, lastHeard: time.Now(), confirmed: sent.Add(x.confirmed * time.Second), goodbye: x.goodbye}
			c.leaveUnanswered(sent)
			if got := c.resume(x.epoch); got != x.want {
				t.Errorf("%s: gap %d, want %d", name, got, x.want)
			}
		})
	}
}

func TestAConnectionToTheHolderIsReplacedThroughAForwarder(t *testing.T) {
	c := start(t)
	path := c.create(t, 1<<20, metapb.MultiAttachOn)
	holder, forwarder := c.host(t, "a").open(t, path, false), c.host(t, "b").open(t, path, true)
	ended, end := context.WithCancel(t.Context())
	leave := must(holder.Join(t.Context(), block.Connection{ID: block.ConnectionID{1}, Doubt: end}))(t)
	must(forwarder.Join(t.Context(), block.Connection{Replaces: names{{1}}, Doubt: func() {}}))(t)
	newer := make(chan error)
	go func() { newer <- write(forwarder, 2) }()
	<-ended.Done()
	succeed(t, write(holder, 1))
	leave()
	succeed(t, <-newer)
	expect(t, holder, 2)
}

// countedMeta counts the requests for leases, and reports how many routes each call has confirmed.
type countedMeta struct {
	metapb.MetaClient
	opens     atomic.Int32
	confirmed chan int
}

func (m *countedMeta) Open(ctx context.Context, in *metapb.OpenRequest, o ...grpc.CallOption) (*metapb.OpenReply, error) {
	m.opens.Add(1)
	return m.MetaClient.Open(ctx, in, o...)
}

func (m *countedMeta) Renew(ctx context.Context, in *metapb.RenewRequest, o ...grpc.CallOption) (*metapb.RenewReply, error) {
	out, err := m.MetaClient.Renew(ctx, in, o...)
	select {
	case m.confirmed <- len(out.GetUnchanged()):
	default:
	}
	return out, err
}

func TestIdleForwardersShareOneCallToTheLeader(t *testing.T) {
	const volumes = 5
	c := start(t)
	meta := &countedMeta{MetaClient: c.meta, confirmed: make(chan int)}
	a, b := c.host(t, "a"), newHost(t, meta, "b")
	for range volumes {
		path := c.create(t, 1<<20, metapb.MultiAttachOn)
		a.open(t, path, false)
		b.open(t, path, true)
	}
	var opens [2]int32
	for i := range opens {
		for <-meta.confirmed < volumes {
		}
		opens[i] = meta.opens.Load()
	}
	if opens[0] != opens[1] {
		t.Errorf("idle devices have asked for their leases %d times", opens[1]-opens[0])
	}
}
