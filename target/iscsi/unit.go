package iscsi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/target/internal/iometrics"
	"pstorage/target/scsi"
)

// unit is an open volume, as a logical unit that all targets and sessions share.
type unit struct {
	volume   string
	target   string // that opened it
	geometry geometry
	dev      block.Device
	lu       *scsi.LU

	standIn *standIn // nil: the volume is open on this host

	opened  chan struct{} // closed when dev and lu are set, or err
	err     error
	content content // set before opened is closed, as unclaimed is
	// unclaimed: whoever continues a session without a claim has used other data. The volume was
	// never open before, or was taken over from another cluster.
	unclaimed bool
	refs      int  // guarded by Server.mu
	halted    bool // it has to close, whatever background work its LU has; guarded by Server.mu
	memory    unitShare

	mu    sync.Mutex
	paths map[*path]struct{}
}

// geometry has the properties that all LUNs of a volume share.
type geometry struct {
	block, physical int
	removable       bool
}

func geometryOf(l LUN) geometry {
	size := cmp.Or(l.BlockSize, block.SectorSize)
	return geometry{block: size, physical: max(l.PhysicalBlock, size), removable: l.Removable}
}

func newUnit(target string, l LUN) *unit {
	return &unit{volume: l.Volume, target: target, geometry: geometryOf(l), opened: make(chan struct{}), paths: map[*path]struct{}{}}
}

// openUnit returns the unit of a volume, and opens the volume for its first user. Each call that
// succeeds is paired with one of releaseUnit.
func (s *Server) openUnit(ctx context.Context, target string, l LUN) (*unit, error) {
	if err := s.retireRenamed(ctx, l); err != nil {
		return nil, fmt.Errorf("cannot open volume %s: %w", l.Volume, err)
	}
	s.mu.Lock()
	u := s.units[l.Volume]
	if u == nil {
		u = newUnit(target, l)
		s.units[l.Volume] = u
		go s.open(u, s.claimName(target, l))
	}
	u.refs++
	s.mu.Unlock()
	var err error
	select {
	case <-u.opened:
		err = u.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err == nil && l.Contents != 0 && u.content.state != l.Contents {
		err = errors.New("its name belongs to another volume at the moment")
	}
	if err == nil && u.geometry != geometryOf(l) {
		err = fmt.Errorf("it is already in use with different disk settings (block size %d): %w", u.geometry.block, ErrInvalid)
	}
	if err != nil {
		s.releaseUnit(u)
		return nil, fmt.Errorf("cannot open volume %s: %w", l.Volume, err)
	}
	return u, nil
}

// retireRenamed keeps new users from an open unit whose name now belongs to another volume or
// snapshot. The unit's sessions keep their disk.
func (s *Server) retireRenamed(ctx context.Context, l LUN) error {
	u := s.openedUnit(l.Volume)
	if u == nil || l.Contents != 0 { // such a LUN identifies its volume
		return nil
	}
	info, err := block.Lookup(ctx, s.cfg.Catalog, l.Volume)
	if err == nil && info.ID != u.content.volume {
		s.retireUnit(u)
	}
	return err
}

// open opens the volume. It does not end with the login that has started it, as others may wait for
// the volume too.
func (s *Server) open(u *unit, name string) {
	ctx, cancel := context.WithTimeout(s.ctx, loginTimeout)
	defer cancel()
	dev, info, err := s.cfg.Catalog.Open(ctx, u.volume)
	if err == nil {
		err = s.equip(ctx, u, name, dev, info)
	}
	u.err = err
	close(u.opened)
}

// equip makes the unit's LU. If the volume's reservations cannot be loaded, it closes the volume,
// to be opened again later.
func (s *Server) equip(ctx context.Context, u *unit, name string, dev block.Device, info block.VolumeInfo) error {
	lu := scsi.NewLU(dev, info, scsi.Options{Removable: u.geometry.removable, BlockSize: u.geometry.block, PhysicalBlock: u.geometry.physical,
		Reservations: s.records.ForUnit(s.cfg.Reservations),
		MayReserve:   s.reservationGuard(u.volume, dev), Peers: s, Host: unitHost{s, u}})
	err := lu.Err()
	if err == nil {
		err = s.convertRecords(ctx, name, contentOf(info))
	}
	if err != nil {
		lu.Close()
		return errors.Join(err, dev.Close())
	}
	if f, ok := dev.(interface{ Forwarding() bool }); ok && f.Forwarding() {
		info.Unused = false // the volume's first lease is that of another host, which has it open already
	}
	u.dev, u.lu, u.content, u.unclaimed = dev, lu, contentOf(info), info.Unused || info.TakenOver
	lu.Resume()
	return nil
}

// releaseUnit ends one use of a unit. The last one closes the volume.
func (s *Server) releaseUnit(u *unit) {
	s.mu.Lock()
	u.refs--
	last := u.refs == 0
	if (last || u.failed()) && s.units[u.volume] == u {
		delete(s.units, u.volume)
	}
	s.mu.Unlock()
	if !last {
		return
	}
	<-u.opened
	if u.err != nil {
		return
	}
	u.lu.Close()
	if err := u.dev.Close(); err != nil {
		s.log.Warn("cannot close the volume", "volume", u.volume, "err", err)
	}
}

// failed reports whether the volume could not be opened.
func (u *unit) failed() bool {
	select {
	case <-u.opened:
		return u.err != nil
	default:
		return false
	}
}

// isOpen reports whether any session has the volume open.
func (s *Server) isOpen(volume string) bool { return s.openedUnit(volume) != nil }

// openedUnit returns the unit of a volume, or nil unless the volume is open.
func (s *Server) openedUnit(volume string) *unit {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.units[volume]
	if u == nil {
		return nil
	}
	select {
	case <-u.opened:
		if u.err == nil {
			return u
		}
	default:
	}
	return nil
}

// EachPeer implements scsi.Peers.
func (s *Server) EachPeer(f func(*scsi.LU) bool) {
	s.mu.Lock()
	var open []*scsi.LU
	for _, u := range s.units {
		select {
		case <-u.opened:
			if u.err == nil {
				open = append(open, u.lu)
			}
		default:
		}
	}
	s.mu.Unlock()
	for _, lu := range open {
		if !f(lu) {
			return
		}
	}
}

func (u *unit) each(f func(*path)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for p := range u.paths {
		f(p)
	}
}

// path is a session's access to one LUN of its target.
type path struct {
	sess     *session
	lun      LUN
	meter    *iometrics.Meter
	openLUN  atomic.Pointer[openLUN] // nil until the volume is open
	batch    []*block.Request        // requests to submit; used by the reader
	ctx      context.Context         // of opening
	cancel   context.CancelFunc
	ended    chan struct{}                    // closed when open has returned
	closed   chan struct{}                    // closed when it no longer uses its unit
	demoted  bool                             // it is a standby path that replaces an active one
	lost     atomic.Bool                      // the device is unusable: the volume has to be opened again
	barred   atomic.Bool                      // the host was detached, so this session never opens the volume again
	missed   atomic.Bool                      // a command came before the volume was open
	identity atomic.Pointer[block.VolumeInfo] // of a volume that takes long to open
	replaced atomic.Bool                      // the initiator knows another volume by this LUN
	failure  atomic.Pointer[string]           // why the owner cannot open the volume; nil: it has not failed

	// used by the reader alone
	probed  bool            // it has answered an INQUIRY before the volume was open
	met     bool            // the initiator is admitted or refused
	wrote   bool            // it has sent a write
	saving  <-chan struct{} // closed when its claims are stored; nil: they are
	awaited bool            // a command has waited for that
	warned  int             // unit attentions sent because of replaced

	// guarded by session.mu
	inUse   int   // tasks
	used    bool  // there was one
	held    int64 // memory of their buffers
	leaving bool  // it closes when the last of them has ended
}

// openLUN is the logical unit that a path leads to.
type openLUN struct {
	unit   *unit
	nexus  *scsi.Nexus
	claims *lunClaims // nil: a standby path needs none
	leave  func()     // of block.Join
}

// Times of opening a volume.
const (
	firstReopenDelay = time.Second // between attempts, at first
	maxReopenDelay   = 10 * time.Second
)

// newPath begins to open a LUN for a session. It sends the result of the first attempt to first.
// Further attempts follow until one succeeds, or the path is barred or closed. Called with mu held.
func (s *session) newPath(l LUN, first chan<- error, demoted bool) *path {
	p := &path{sess: s, lun: l, meter: s.srv.metrics.volumes.Meter(l.Volume), ended: make(chan struct{}), closed: make(chan struct{}),
		demoted: demoted}
	p.ctx, p.cancel = context.WithCancel(s.srv.ctx)
	s.unclosed[p] = struct{}{}
	s.ways.Add(1)
	go p.open(first)
	return p
}

func (p *path) open(first chan<- error) {
	defer close(p.ended)
	defer p.identifyInBackground()()
	for backoff := retry.NewBackoff(firstReopenDelay, maxReopenDelay); ; {
		u, err := p.openUnit()
		if err == nil {
			err = p.attach(u)
		}
		p.barred.Store(errors.Is(err, block.ErrDetached))
		p.setFailure(err)
		if first != nil {
			first <- err
			first = nil
		}
		if err == nil || p.barred.Load() || retry.Sleep(p.ctx, backoff.NextBackOff()) != nil {
			return
		}
	}
}

// setFailure records the result of an attempt to open the volume.
func (p *path) setFailure(err error) {
	var text *string
	if err != nil && !p.lun.Standby && !p.barred.Load() && p.ctx.Err() == nil {
		text = new(fmt.Sprintf("LUN %d: %v", p.lun.Number, err))
	}
	if before := p.failure.Swap(text); (before == nil) != (text == nil) {
		p.sess.srv.cfg.Watch(p.sess.target.name)
	}
}

func (p *path) openUnit() (*unit, error) {
	if p.lun.Standby {
		return p.openStandby()
	}
	return p.sess.srv.openUnit(p.ctx, p.sess.target.name, p.lun)
}

// attach connects the path to an open unit. It releases the unit if it fails.
func (p *path) attach(u *unit) error {
	s := p.sess
	claims, err := p.findClaims(u)
	if err != nil {
		s.srv.releaseUnit(u)
		return err
	}
	groups, port, at := s.target.Groups(), p.port(), &openLUN{unit: u, claims: claims}
	port.Mistaken = func() bool { return p.replaced.Load() || claims != nil && claims.isSuspected() }
	n := u.lu.Attach(port, func(done func()) { s.abortPath(p, done) })
	if p.demoted {
		n.Demoted()
	}
	u.mu.Lock()
	u.paths[p] = struct{}{}
	u.mu.Unlock()
	at.nexus = n
	at.leave, _ = block.Join(p.ctx, u.dev, block.Connection{Doubt: s.doubt}) // it replaces none, so it cannot fail
	p.openLUN.Store(at)
	if !slices.Equal(groups, s.target.Groups()) { // target.change may have missed the unit
		n.AccessChanged()
	}
	if _, used := p.knownDisk(); p.missed.Load() && !used {
		s.reportReady(p, n)
	}
	return nil
}

// port describes the path to the logical unit.
func (p *path) port() scsi.Port {
	s := p.sess
	port := portOf(s.who, s.port, s.target.spelling, s.tag, p.lun)
	port.LUNs, port.Groups = s.lunIDs, s.target
	return port
}

// unitShare returns the share of the path's unit. The unit is open when a task needs memory.
func (p *path) unitShare() *unitShare { return &p.openLUN.Load().unit.memory }

// lose makes the reader open the volume again, whose device has lost its lease or was closed.
// Commands get BUSY until then.
func (p *path) lose() {
	if p.lost.CompareAndSwap(false, true) {
		p.sess.relist.Store(true)
		p.sess.wake()
	}
}

// retire makes the next user of the path's volume open it again.
func (p *path) retire() {
	if e := p.openLUN.Load(); e != nil {
		p.sess.srv.retireUnit(e.unit)
	}
}

// leave says that no further task begins on the path.
func (p *path) leave() {
	if e := p.openLUN.Load(); e != nil {
		e.nexus.Leave()
	}
}

// touches reports whether a task of another path may be at this path's volume, as one of EXTENDED
// COPY may.
func (t *task) touches(p *path) bool {
	e := p.openLUN.Load()
	return e != nil && t.Touches(e.unit.lu)
}

// close removes the path from its unit. The path's tasks have ended.
func (p *path) close() {
	p.cancel()
	<-p.ended
	if e := p.openLUN.Load(); e != nil {
		e.nexus.Detach()
		e.nexus.AwaitCopies()
		e.leave()
		e.unit.mu.Lock()
		delete(e.unit.paths, p)
		e.unit.mu.Unlock()
	}
	p.meter.Release()
}

// release ends the use of the unit, after which the volume may close.
func (p *path) release() {
	if e := p.openLUN.Load(); e != nil {
		p.sess.srv.releaseUnit(e.unit)
	}
}

// submit gives the batch's requests to the device.
func (p *path) submit() {
	if len(p.batch) > 0 {
		p.openLUN.Load().unit.lu.Submit(p.batch)
		clear(p.batch)
		p.batch = p.batch[:0]
	}
}

// missing reports whether an error means that there is no such volume.
func missing(err error) bool { return errors.Is(err, block.ErrNotFound) }

// lunID returns a LUN in its eight-byte form: with peripheral addressing below 256, and flat
// addressing above.
func lunID(n int) uint64 {
	if n < 256 {
		return uint64(n) << 48
	}
	return uint64(0x4000|n) << 48
}
