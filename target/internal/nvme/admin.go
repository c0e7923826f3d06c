package nvme

import (
	"time"
)

// Opcodes of admin commands.
const (
	opGetLogPage  = 0x02
	opIdentify    = 0x06
	opAbort       = 0x08
	opSetFeatures = 0x09
	opGetFeatures = 0x0a
	opEvent       = 0x0c
	opKeepAlive   = 0x18
)

// version is 1.4, as the VS property and Identify encode it.
const version = 1<<16 | 4<<8

// The offsets of the properties, and their bits.
const (
	propertyCapabilities  = 0x00
	propertyVersion       = 0x08
	propertyConfiguration = 0x14
	propertyStatus        = 0x1c

	// capabilities has the queue size, contiguous queues, a timeout of 15 s and the NVM command
	// set.
	capabilities = maxDepth - 1 | 1<<16 | 30<<24 | 1<<37

	configEnable   = 1
	configShutdown = 3 << 14
	statusReady    = 1
	statusFlushing = 1 << 2
	statusShutDown = 2 << 2
)

// registers are the properties that change.
type registers struct {
	configuration uint32
	shutdown      uint32 // as in the status
}

func (r *registers) isReady() bool    { return r.configuration&configEnable != 0 && !r.isShutDown() }
func (r *registers) isShutDown() bool { return r.configuration&configShutdown != 0 }

// property executes Property Get and Property Set.
func (c *controller) property(cmd *command) status {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	r, isWide := &c.registers, cmd.dword(10)&7 == 1
	switch offset := cmd.dword(11); {
	case isWide != (offset == propertyCapabilities):
		return invalidField
	case cmd.fabricsType() == fabricsPropertySet && offset == propertyConfiguration:
		c.configure(cmd.dword(12))
	case cmd.fabricsType() == fabricsPropertySet:
		return invalidField
	case offset == propertyCapabilities:
		cmd.result = capabilities
	case offset == propertyVersion:
		cmd.result = version
	case offset == propertyConfiguration:
		cmd.result = uint64(r.configuration)
	case offset == propertyStatus:
		cmd.result = uint64(r.configuration&configEnable*statusReady | r.shutdown)
	default:
		return invalidField
	}
	return success
}

// configure ends the I/O queues at a reset or a shutdown. Server.mu is held.
func (c *controller) configure(value uint32) {
	r := &c.registers
	wasShutDown := r.isShutDown()
	if r.configuration = value; !r.isReady() {
		for _, q := range c.queues {
			q.kill()
		}
	}
	if !r.isShutDown() {
		r.shutdown = 0
	} else if !wasShutDown {
		r.shutdown = statusFlushing
		c.workers.Go(c.shutDown)
	}
}

// shutDown flushes the volumes, which may have a write cache.
func (c *controller) shutDown() {
	for _, n := range *c.namespaces.Load() {
		if p := n.path.Load(); p != nil {
			if err := p.flush(); err != nil && !isLost(err) {
				c.log.Warn("cannot flush at the shutdown", "namespace", n.id(), "err", err)
			}
		}
	}
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if c.registers.isShutDown() {
		c.registers.shutdown = statusShutDown
	}
}

// admin executes an admin command.
func (c *controller) admin(cmd *command) status {
	if c.subsystem == nil {
		c.refreshDiscovery(cmd)
	}
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if c.registers.configuration&configEnable == 0 {
		return sequenceError
	}
	switch cmd.opcode() {
	case opKeepAlive:
		c.keepAlive.renew()
		return success
	case opIdentify:
		return c.identify(cmd)
	case opGetLogPage:
		return c.getLogPage(cmd)
	case opGetFeatures:
		return c.getFeature(cmd)
	case opSetFeatures:
		return c.setFeature(cmd)
	case opEvent:
		return c.events.request(cmd)
	case opAbort:
		cmd.result = 1 // not aborted: a command at a volume cannot be called back
		return success
	}
	return invalidOpcode
}

// Identifiers of features.
const (
	featureArbitration   = 0x01
	featurePower         = 0x02
	featureTemperature   = 0x04
	featureErrorRecovery = 0x05
	featureWriteCache    = 0x06
	featureQueues        = 0x07
	featureAtomicity     = 0x0a
	featureEvents        = 0x0b
	featureKeepAlive     = 0x0f
	featureHostID        = 0x81
	featureNoticeMask    = 0x82
	featurePersistence   = 0x83

	bitSave        = 1 << 31 // in dword 10 of Set Features
	maskPowerState = 0x1f
)

// isInert reports whether a feature is mandatory, but has no effect here.
func isInert(id byte) bool {
	return id == featureArbitration || id == featurePower || id == featureTemperature || id == featureErrorRecovery || id == featureAtomicity
}

// slotOf returns the key of an inert feature's value. The temperature has two thresholds.
func slotOf(cmd *command) byte {
	const bitUnder, slotUnder = 1 << 20, 0 // no feature has the identifier 0
	id := byte(cmd.dword(10))
	if id == featureTemperature && cmd.dword(11)&bitUnder != 0 {
		return slotUnder
	}
	return id
}

// lacksFeature reports whether a discovery controller is asked for a feature of I/O controllers.
func (c *controller) lacksFeature(id byte) bool {
	return c.subsystem == nil && id != featureEvents && id != featureKeepAlive
}

func (c *controller) getFeature(cmd *command) status {
	switch id, n := byte(cmd.dword(10)), c.namespace(cmd.nsid()); {
	case c.lacksFeature(id):
		return invalidField
	case isInert(id):
		cmd.result = uint64(c.features[slotOf(cmd)])
	case id == featureWriteCache:
		if !c.writesThrough.Load() {
			cmd.result = 1
		}
	case id == featureQueues:
		cmd.result = uint64(c.grantQueues(maxQueues)-1) * (1<<16 + 1)
	case id == featureEvents:
		cmd.result = uint64(c.events.enabled)
	case id == featureKeepAlive:
		cmd.result = uint64(c.keepAlive.milliseconds())
	case id == featureHostID && cmd.dword(11)&1 != 0:
		if len(cmd.data) < len(c.hostID) {
			return invalidDataLength
		}
		return cmd.respond(c.hostID[:])
	case id != featureNoticeMask && id != featurePersistence || n == nil:
		return invalidField
	case id == featureNoticeMask:
		cmd.result = uint64(n.noticeMask)
	default:
		cmd.result = 1
	}
	return success
}

func (c *controller) setFeature(cmd *command) status {
	switch id, value := byte(cmd.dword(10)), cmd.dword(11); {
	case c.lacksFeature(id), id == featurePower && value&maskPowerState != 0: // there is only state 0
		return invalidField
	case cmd.dword(10)&bitSave != 0:
		return notSaveable
	case isInert(id):
		c.features[slotOf(cmd)] = value
	case id == featureWriteCache:
		c.writesThrough.Store(value&1 == 0)
	case id == featureQueues && uint16(value) != 0xffff && value>>16 != 0xffff:
		c.grant.requested = true
		c.grantQueues(int(max(value&0xffff, value>>16)) + 1)
		return c.getFeature(cmd)
	case id == featureEvents:
		c.events.enable(value)
	case id == featureKeepAlive:
		c.keepAlive.set(time.Duration(value) * time.Millisecond)
	case id == featureHostID:
		return sequenceError // the Connect has set it
	case id == featureNoticeMask || id == featurePersistence:
		return c.setReservationFeature(id, cmd.nsid(), value)
	default:
		return invalidField
	}
	return success
}

func (c *controller) setReservationFeature(id byte, nsid, value uint32) status {
	switch {
	case nsid != allNamespaces && c.namespace(nsid) == nil:
		return invalidField
	case id == featureNoticeMask:
		for _, n := range *c.namespaces.Load() {
			if nsid == allNamespaces || nsid == n.id() {
				n.noticeMask = value
			}
		}
	case value&1 == 0: // reservations always persist
		return notChangeable
	}
	return success
}
