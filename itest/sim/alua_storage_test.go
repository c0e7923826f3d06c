package sim

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/hapb"
)

// maxStall limits how long a command may take when the owner is cut off from the chunk servers.
const maxStall = 15 * time.Second

func (x *san) partServers(servers []*chunkServer, hosts ...*targetHost) {
	for _, h := range hosts {
		for _, c := range servers {
			x.part(h.name, []string{c.name}, true)
		}
	}
}

// narrowServers lets only small packets pass between hosts and the chunk servers.
func (x *san) narrowServers(hosts ...*targetHost) {
	x.net.change(func() {
		for _, h := range hosts {
			for _, c := range x.servers {
				x.net.narrow[[2]string{h.name, c.name}], x.net.narrow[[2]string{c.name, h.name}] = true, true
			}
		}
	})
}

func (x *san) resource() *hapb.Resource {
	status, err := hapb.NewHAClient(x.admin).Status(x.ctx, &hapb.StatusRequest{Events: true})
	x.need(err)
	return status.Resources[0]
}

func TestALUALeavesAnOwnerWithoutChunkServers(t *testing.T) {
	for name, fault := range map[string]func(x *san, owner *targetHost){
		"alone":          func(x *san, owner *targetHost) { x.partServers(x.servers, owner) },
		"with a standby": func(x *san, owner *targetHost) { x.partServers(x.servers, owner, x.hosts[x.standby()]) },
		"wrong MTU":      func(x *san, owner *targetHost) { x.narrowServers(owner) },
		"wrong MTU inbound": func(x *san, owner *targetHost) {
			x.net.change(func() {
				for _, c := range x.servers {
					x.net.narrow[[2]string{c.name, owner.name}] = true
				}
			})
		},
		"a minority": func(x *san, owner *targetHost) {
			x.wants(x.lun, 1, 1)
			x.until("the chunk has one member", func() bool { return len(x.members(x.lun, 0)) == 1 })
			x.partServers(x.members(x.lun, 0), owner)
		},
		"except for one": func(x *san, owner *targetHost) {
			local := x.members(x.lun, 0)[0]
			x.partServers(slices.DeleteFunc(slices.Clone(x.servers), func(c *chunkServer) bool { return c == local }), owner)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "with a standby" && name != "wrong MTU" {
				effort.Sequential(t)
			}
			playSAN(t, func(x *san) {
				x.wants(x.lun, 3, 2)
				u := x.holder.newUser(x.lun, x.holder.send)
				x.need(errors.Join(u.write(0), u.write(1)))
				within(x.rand, time.Second, 2*time.Second)
				before := x.resource()
				fault(x, x.hosts[x.owner()])
				began := time.Now()
				defer time.AfterFunc(stepTimeout, x.heal).Stop()
				x.must(errors.Join(u.write(0), u.read(1)))
				pause := time.Since(began)
				t.Logf("I/O has paused for %v", pause)
				limit := maxStall
				if strings.HasPrefix(name, "wrong MTU") { // the write is sent to new replicas, which hides the stall for 2 s
					limit += 2 * time.Second
				}
				if after := x.resource(); pause > limit || len(after.Events) != len(before.Events)+1 {
					x.wrong("I/O has paused for %v, and the resource is %v", pause, after)
				}
				x.must(u.write(0))
				time.Sleep(statusDelay)
				x.awaitStatus("ha-node-isolated")
				x.restore()
				x.must(u.read(0))
				x.checkReservation()
			})
		})
	}
}

// The owner must not drop all replicas but the one that is cut off together with it.
func TestALUALeavesAHostWithItsOwnChunkServer(t *testing.T) {
	effort.Sequential(t)
	playSAN(t, func(x *san) {
		replicas := 2 + x.rand.Uint32N(2)
		x.wants(x.lun, replicas, 2)
		u := x.holder.newUser(x.lun, x.holder.send)
		x.need(errors.Join(u.write(0), u.write(1)))
		x.until("the chunk has its members", func() bool { return len(x.members(x.lun, 0)) == int(replicas) })
		within(x.rand, time.Second, 2*time.Second)
		owner, local := x.hosts[x.owner()], x.members(x.lun, 0)[0]
		for _, c := range x.servers {
			x.part(c.name, []string{owner.name, local.name}, c != local)
		}
		for _, h := range x.hosts {
			x.part(h.name, []string{local.name}, h != owner)
		}
		began := time.Now()
		defer time.AfterFunc(stepTimeout, x.heal).Stop()
		x.must(errors.Join(u.write(0), u.read(1)))
		pause := time.Since(began)
		t.Logf("I/O has paused for %v", pause)
		if pause > maxStall+10*time.Second { // the new owner must drop and rebuild a replica
			x.wrong("I/O has paused for %v", pause)
		}
		x.restore()
	})
}

// Until it hands over, a leader on the owner's host hears no other node, and can move nothing.
func TestALUALeavesAHostThatIsCutOffWithTheLeader(t *testing.T) {
	const handover = 20 * time.Second
	for name, losesServers := range map[string]bool{"servers stay attached": false, "servers disconnect": true} {
		t.Run(name, func(t *testing.T) {
			effort.Sequential(t)
			playSAN(t, func(x *san) {
				x.wants(x.lun, 3, 2)
				u := x.holder.newUser(x.lun, x.holder.send)
				x.need(errors.Join(u.write(0), u.write(1)))
				x.until("the chunk has its members", func() bool { return len(x.members(x.lun, 0)) == 3 })
				owner, local := x.hosts[x.owner()], x.members(x.lun, 0)[0]
				leader := x.mds[slices.IndexFunc(x.mds, func(m *mds) bool { return m.running().Leading() })]
				for _, c := range x.servers {
					x.part(c.name, []string{owner.name, local.name}, c != local)
					x.part(c.name, []string{leader.name}, c != local && losesServers)
				}
				for _, h := range x.hosts {
					x.part(h.name, []string{local.name, leader.name}, h != owner)
				}
				began := time.Now()
				defer time.AfterFunc(handover, func() {
					others := slices.DeleteFunc(x.metaNames(), func(name string) bool { return name == leader.name })
					for _, name := range []string{leader.name, owner.name, local.name} {
						x.part(name, others, true)
					}
				}).Stop()
				defer time.AfterFunc(stepTimeout, x.heal).Stop()
				x.must(errors.Join(u.write(0), u.read(1)))
				if pause := time.Since(began); pause > handover+maxStall+10*time.Second {
					x.wrong("I/O has paused for %v", pause)
				}
				x.restore()
			})
		})
	}
}

func TestALUAStaysIfNoHostWouldDoBetter(t *testing.T) {
	each := func(fault func(*san, *chunkServer)) func(*san) {
		return func(x *san) {
			for _, c := range x.servers {
				fault(x, c)
			}
		}
	}
	for name, fault := range map[string]func(*san){
		"down":        each(func(x *san, c *chunkServer) { x.kill(c, false) }),
		"hung":        each(func(x *san, c *chunkServer) { x.net.freeze(c.name, true) }),
		"slow":        each(func(_ *san, c *chunkServer) { c.slow.set(maxStall) }),
		"full":        func(x *san) { x.fillToReserve() },
		"unreachable": func(x *san) { x.partServers(x.servers, x.hosts...) },
		"wrong MTU":   func(x *san) { x.narrowServers(x.hosts...) },
		"I/O works":   func(x *san) { x.partServers(x.members(x.lun, 0)[:1], x.hosts[x.owner()]) },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "unreachable" {
				effort.Sequential(t)
			}
			playSAN(t, func(x *san) {
				u := x.holder.newUser(x.lun, x.holder.send)
				x.need(u.write(0))
				before := x.resource()
				fault(x)
				stop := x.repeat(func(i int64) { x.must(u.write(i % 2 * unallocatedBlock)) })
				within(x.rand, maxStall, maxStall+time.Second)
				x.heal()
				stop()
				x.restore()
				if after := x.resource(); after.Status != hapb.Resource_ACTIVE || len(after.Events) != len(before.Events) {
					x.wrong("the resource is %v", after)
				}
			})
		})
	}
}
