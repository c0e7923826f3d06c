package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/itest/harness/iscsi"
	"pstorage/meta/client"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

const (
	sanTarget = "iqn.2014-04.com.pstorage:san"
	sanLUN    = 1

	holderKey       = 1
	registrantsOnly = 5 // the reservation type Write Exclusive, Registrants Only
	preemptAndAbort = 5

	// statusDelay is how long the status of a target may lag.
	statusDelay = 15 * time.Second
)

// san is a stage with a target that has paths through three hosts. One initiator holds a
// reservation of its LUN, and fences a rival as fence_scsi does.
type san struct {
	*stage
	ctx   context.Context // ends with the script
	tasks sync.WaitGroup
	admin *client.Client
	name  string // of the target
	lun   *volume

	hosts         []*targetHost
	initiators    []*initiator
	holder, rival *initiator
	rivalKey      uint64
}

// withSAN returns a script that begins when all paths work and the LUN is reserved.
func withSAN(script func(*san)) func(*stage) {
	return withPaths(sanTarget, func(x *san) {
		x.register(x.holder, holderKey)
		cdb, list := iscsi.Reserve(iscsi.ReserveDisk, registrantsOnly, holderKey, 0, true)
		x.succeeds(persist(cdb, list, x.holder.paths[1].send))
		script(x)
	})
}

// withPaths is withSAN for a target of either protocol, without a reservation.
func withPaths(name string, script func(*san)) func(*stage) {
	return func(s *stage) {
		time.Sleep(voting)
		admin, err := s.metaClient("admin")
		s.need(err)
		defer admin.Close()
		ctx, cancel := context.WithCancel(context.Background())
		x := &san{stage: s, ctx: ctx, admin: admin, name: name, lun: s.volumes[0], rivalKey: holderKey}
		for i := range haNodes {
			h := s.newTargetHost(i + 1)
			x.hosts = append(x.hosts, h)
			defer h.killed.Wait()
			defer h.kill(false)
			s.need(h.start())
		}
		defer x.tasks.Wait()
		defer cancel()
		time.Sleep(time.Second)
		x.createTarget()
		x.holder, x.rival = x.connect(), x.connect()
		script(x)
		x.succeeds(admin.StopTarget(ctx, &targetpb.StopTargetRequest{Name: x.name, Force: true}))
		s.until("the target is deleted", func() bool {
			_, err := admin.DeleteTarget(ctx, &targetpb.DeleteTargetRequest{Name: x.name, Force: true})
			return err == nil
		})
	}
}

func (x *san) succeeds(_ any, err error) { x.need(err) }

func (x *san) createTarget() {
	create := &targetpb.CreateTargetRequest{Name: x.name}
	for _, h := range x.hosts {
		x.succeeds(hapb.NewHAClient(x.admin).Join(x.ctx, &hapb.JoinRequest{HostId: h.name, Name: h.name}))
		create.Portals = append(create.Portals, &targetpb.Portal{Address: h.name, Host: h.name})
	}
	x.succeeds(x.admin.SetConfig(x.ctx, &metapb.SetConfigRequest{Set: map[string]string{"ha.max_moves": "1000"}}))
	x.succeeds(x.admin.CreateTarget(x.ctx, create))
	x.succeeds(x.admin.AddLun(x.ctx, &targetpb.AddLunRequest{Name: x.name, Number: sanLUN, Volume: x.lun.path}))
	x.succeeds(x.admin.StartTarget(x.ctx, &targetpb.StartTargetRequest{Name: x.name}))
}

// connect starts an initiator.
func (x *san) connect() *initiator {
	in := &initiator{clientHost: x.newClientHost(len(x.clients) + 1), target: x.name}
	x.clients, x.initiators = append(x.clients, in.clientHost), append(x.initiators, in)
	for _, h := range x.hosts {
		p := &iscsiPath{from: in, to: h}
		in.paths = append(in.paths, p)
		x.tasks.Go(func() { p.check(x.ctx) })
	}
	return in
}

// repeat calls a function in the background until stop is called.
func (x *san) repeat(do func(i int64)) (stop func()) {
	ctx, cancel := context.WithCancel(x.ctx)
	done := make(chan struct{})
	x.tasks.Go(func() {
		defer close(done)
		for i := int64(0); ctx.Err() == nil && !x.hasFound(); i++ {
			do(i)
			time.Sleep(usualIdle)
		}
	})
	return func() {
		cancel()
		<-done
	}
}

// owner returns the index of the host through which the holder can read.
func (x *san) owner() (i int) {
	x.until("a path is active", func() bool {
		i = x.holder.activePath()
		return i >= 0 && x.holder.newUser(x.lun, x.holder.paths[i].send).read(0) == nil
	})
	return i
}

// standby returns the index of another host.
func (x *san) standby() int { return (x.owner() + 1 + x.rand.IntN(haNodes-1)) % haNodes }

func (x *san) moveTo(host string) error {
	ctx, cancel := context.WithTimeout(x.ctx, stepTimeout)
	defer cancel()
	_, err := hapb.NewHAClient(x.admin).Move(ctx, &hapb.MoveRequest{Name: "iscsi:" + x.name, Node: host})
	return err
}

func registration(key uint64) (cdb, list []byte) {
	return iscsi.Reserve(iscsi.RegisterAndIgnore, 0, 0, key, true)
}

func (x *san) register(in *initiator, key uint64) {
	cdb, list := registration(key)
	for _, p := range in.paths {
		x.succeeds(persist(cdb, list, p.send))
	}
}

// admitRival registers the rival with a new key, which no delayed PREEMPT names.
func (x *san) admitRival() lunUser {
	x.rivalKey++
	x.register(x.rival, x.rivalKey)
	return x.rival.newUser(x.lun, x.rival.send)
}

// fence preempts the rival through the first path that works, beginning with the given one.
func (x *san) fence(rival lunUser, first int) {
	var senders []sender
	for i := range haNodes {
		senders = append(senders, x.holder.paths[(first+i)%haNodes].send)
	}
	cdb, list := iscsi.Reserve(preemptAndAbort, registrantsOnly, holderKey, x.rivalKey, true)
	_, err := persist(cdb, list, senders...)
	x.trace.logf("script", "the rival is preempted: %v", err)
	if !errors.Is(err, iscsi.ErrReserved) { // an earlier attempt has removed the key
		x.must(err)
	}
	x.history.fence(rival.user.number)
}

// keys returns the registered keys, sorted.
func (x *san) keys(send sender) (keys []uint64) {
	readKeys := []byte{0x5e, 8: 255, 9: 0}
	data, err := persist(readKeys, nil, send)
	x.need(err)
	for key := range slices.Chunk(data[8:], 8) {
		keys = append(keys, binary.BigEndian.Uint64(key))
	}
	slices.Sort(keys)
	return keys
}

// checkReservation checks through each path that only the holder is registered.
func (x *san) checkReservation() {
	for _, p := range x.holder.paths {
		data, err := persist(iscsi.ReadReservation(), nil, p.send)
		x.need(err)
		keys := x.keys(p.send)
		if len(data) < 22 || data[15] != holderKey || data[21] != registrantsOnly || !slices.Equal(keys, slices.Repeat([]uint64{holderKey}, haNodes)) {
			x.wrong("%s reports the keys %v and the reservation % x", p.to.name, keys, data)
		}
	}
}

// awaitStatus waits until the status names the real owner, and has a condition and the hosts whose
// portals are down. Without a condition, it must have none about targets or high availability.
func (x *san) awaitStatus(condition string, down ...*targetHost) {
	x.need(x.await(statusDelay, "the status is true", func() string {
		owner := x.hosts[x.owner()]
		list, listErr := x.admin.ListTargets(x.ctx, &targetpb.ListTargetsRequest{Name: x.name})
		status, err := x.admin.Status(x.ctx, &metapb.StatusRequest{})
		if err := errors.Join(listErr, err); err != nil {
			return err.Error()
		}
		var codes []string
		for _, c := range status.Conditions {
			if strings.HasPrefix(c.Code, "target-") || strings.HasPrefix(c.Code, "ha-") {
				codes = append(codes, c.Code)
			}
		}
		t := list.Targets[0]
		right := t.Status == targetpb.Target_RUNNING && t.HostId == owner.name && (slices.Contains(codes, condition) || condition == "" && codes == nil)
		for i, h := range x.hosts {
			right = right && t.Portals[i].Down == slices.Contains(down, h)
		}
		if right {
			return ""
		}
		return fmt.Sprintf("%s is active, with the conditions %q, want %q: %v", owner.name, codes, condition, t)
	}))
}

// restore ends the faults of the network and of the target hosts.
func (x *san) restore() {
	x.trace.logf("script", "the fault ends")
	x.net.heal()
	for _, h := range x.hosts {
		if h.unplugged.Store(false); h.daemon == nil {
			x.need(h.start())
		}
	}
	x.awaitStatus("")
}
