package iscsi

import (
	"container/list"
	"fmt"
	"slices"
	"sync"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/target/scsi"
)

// An initiator addresses a disk by its LUN, even after it has logged in again by itself because a
// connection was lost. Linux does not identify the disk again then: it would write the blocks of a
// mounted file system to whichever volume has the LUN now. So the server remembers by which LUN an
// initiator port knows which volume, until the port logs out, and gives it no other volume there.
//
// Each volume also has a saved record, for the servers that serve it later: the initiator ports
// that have identified it, and those that take it for another disk. If a port resumes a session and
// has never identified the volume, it means the disk that had the LUN before, whichever initiators
// have used this volume since.
//
// Invariant: if the record of a volume is complete, an initiator that logs in anew is recorded,
// durably, before it can do more with the volume than identify it. So every initiator that uses a
// disk is recorded as having identified it. An initiator that finds a new LUN during its session is
// recorded soon after its first command. If the server ends before that, the initiator has to log
// in again. The same holds for initiators whose login does not show a reconnection (software.go),
// and for ports that have used an earlier disk of the LUN, which must begin with an INQUIRY.

// recognitions is the saved record of a volume (scsi.LU).
type recognitions interface {
	Recognition(key string) scsi.Recognition
	SetRecognition(key string, r scsi.Recognition)
	SaveRecognitions() error
}

// recordKey names an initiator port in that record. No host of a spanning target sees all sessions
// of a port, so each portal group has its own entry there.
func recordKey(info *TargetInfo, port string, tag uint16) string {
	if info.Spanning && tag > 1 {
		return fmt.Sprintf("%s,t,%d", port, tag)
	}
	return port
}

// content tells the disks apart that have the same LUN one after the other: by the volume, and by
// its state, which changes when the volume is switched to a snapshot.
type content struct {
	volume [16]byte
	state  uint64
}

func contentOf(info block.VolumeInfo) content { return content{info.ID, info.Contents} }

// nexusName names an I_T nexus: an initiator port and a target port, whichever session connects
// them.
type nexusName struct {
	target    string
	tag       uint16
	initiator string // port
}

// maxMappings limits the LUNs remembered for initiators without a session. Beyond that, the
// initiators that left first are forgotten.
const maxMappings = 1 << 16

// mappings has a mapping for each initiator port that has not logged out.
type mappings struct {
	mu   sync.Mutex
	all  map[nexusName]*mapping
	away list.List // of *mapping without a session, the first that left in front
	held int       // LUNs of those
	lost bool      // some were forgotten: a port that is not in all may know any volume
}

// mapping says which disks an initiator port knows by the LUNs of a target. Guarded by mappings.mu.
type mapping struct {
	all      *mappings
	name     nexusName
	luns     map[int]content // by LUN; the zero content: another disk than the LUN has now
	sessions int
	away     *list.Element
}

// use returns the mapping of a session that begins. Each call is paired with one of leave.
func (m *mappings) use(name nexusName) *mapping {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.all == nil {
		m.all = map[nexusName]*mapping{}
	}
	x := m.all[name]
	if x == nil {
		x = &mapping{all: m, name: name, luns: map[int]content{}}
		m.all[name] = x
	}
	if x.away != nil {
		m.away.Remove(x.away)
		x.away = nil
		m.held -= len(x.luns)
	}
	x.sessions++
	return x
}

// leave keeps the mapping for the initiator's next session, unless it is empty.
func (x *mapping) leave() {
	m := x.all
	m.mu.Lock()
	defer m.mu.Unlock()
	if x.sessions--; x.sessions > 0 {
		return
	}
	if len(x.luns) == 0 {
		delete(m.all, x.name)
		return
	}
	x.away = m.away.PushBack(x)
	for m.held += len(x.luns); m.held > maxMappings; {
		oldest := m.away.Remove(m.away.Front()).(*mapping)
		m.held -= len(oldest.luns)
		delete(m.all, oldest.name)
		m.lost = true
	}
}

// forget is called when the initiator logs out: it has no disk of the target any more.
func (x *mapping) forget() {
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	clear(x.luns)
}

// probed stands for a volume that was not open when the initiator identified the LUN. The initiator
// knows that volume, whichever it turns out to be.
var probed = content{state: ^uint64(0)}

// probe notes that the initiator has found a LUN whose volume is not open yet.
func (x *mapping) probe(number int) {
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	if _, is := x.luns[number]; !is {
		x.luns[number] = probed
	}
}

// knows reports whether the initiator has used a LUN.
func (x *mapping) knows(number int) bool {
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	c, is := x.luns[number]
	return is && c != probed
}

// former returns SessionInfo.Former.
func (x *mapping) former(info *TargetInfo) (all map[int]uint64) {
	current := make(map[int]uint64, len(info.LUNs))
	for _, l := range info.LUNs {
		current[l.Number] = l.Contents
	}
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	for number, known := range x.luns {
		if now, exists := current[number]; known != probed && (!exists || now != 0 && now != known.state) {
			if all == nil {
				all = map[int]uint64{}
			}
			all[number] = known.state
		}
	}
	return all
}

// firstUse is what the server knows when an initiator first uses a LUN in a session.
type firstUse struct {
	number      int
	found       content
	unused      bool             // the volume was never open before
	recognition scsi.Recognition // what the volume's record says of the initiator port
	probes      bool             // the initiator begins with an INQUIRY, as for a disk that it does not know
	blind       bool             // it begins with I/O, which its software does only with a disk that it knows
	resume      bool             // the login continues an earlier session, with this server or another
	late        bool             // the LUN was added, or changed, during the session
	unblocked   bool             // an administrator has confirmed that the initiator has removed the earlier disk
}

// meansAnother reports whether the initiator means another disk than it has found. An initiator
// that was restarted without logging out does not: it probes the disks that it finds.
func (x *mapping) meansAnother(m firstUse) bool {
	switch known, is := x.luns[m.number]; {
	case is && (known == m.found || known == probed), m.unblocked && m.probes:
		return false
	case is:
		return m.late || m.resume || !m.probes
	case m.recognition == scsi.Mistaken:
		return m.resume || !m.probes
	case m.recognition == scsi.Identified:
		return false
	case m.recognition == scsi.Former:
		return !m.probes
	case m.recognition == scsi.Unidentified && m.blind:
		return true
	}
	isNew := m.recognition == scsi.Unidentified || m.unused && !x.all.lost
	return isNew && m.resume && !m.probes // the session is resumed, but the initiator has never identified the volume: it means the disk that had the LUN before
}

// admits decides whether the initiator means this volume, and remembers the decision.
func (x *mapping) admits(m firstUse) bool {
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	no := x.meansAnother(m)
	if _, is := x.luns[m.number]; !no {
		x.luns[m.number] = m.found
	} else if !is {
		x.luns[m.number] = content{}
	}
	return !no
}

// refuses is the opposite of admits, but remembers nothing.
func (x *mapping) refuses(m firstUse) bool {
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	return x.meansAnother(m)
}

// willMeanAnother reports whether the initiator has used another disk by this LUN, and will take
// the volume for it whatever command it sends.
func (x *mapping) willMeanAnother(m firstUse) bool {
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	_, is := x.luns[m.number]
	return is && (m.late || m.resume) && x.meansAnother(m)
}

func (p *path) firstUse(u *unit) firstUse {
	recognition := u.recognitions.Recognition
	hasOtherPaths := p.sess.target.info.Load().Spanning && p.sess.software != libiscsi
	if u.standIn == nil && hasOtherPaths && !p.sess.mapping.knows(p.lun.Number) {
		recognition = u.lu.InitiatorRecognition
	}
	return firstUse{number: p.lun.Number, found: u.content, unused: u.unused, recognition: recognition(p.sess.record),
		resume: p.sess.resumed, late: p.late, unblocked: p.isUnblocked()}
}

// isUnblocked reports whether the path's initiator may identify its volume without a new login.
func (p *path) isUnblocked() bool {
	info := p.sess.target.info.Load()
	return slices.Contains(info.Settings[p.lun.Number].Unblocked, p.sess.who.name) &&
		slices.ContainsFunc(info.LUNs, func(l LUN) bool { return l.Number == p.lun.Number && l.Contents == p.lun.Contents })
}

// isBlocked reports whether the initiator cannot find the path's volume, even with a rescan.
func (p *path) isBlocked() bool { return p.replaced.Load() && !p.isUnblocked() }

// noteMistaken records with the volume that the path's initiator takes it for another disk, so that
// servers which serve the volume later know it.
func (p *path) noteMistaken(u *unit) {
	if m := p.firstUse(u); m.recognition != scsi.Mistaken && p.sess.mapping.willMeanAnother(m) {
		p.note(u, scsi.Mistaken)
	}
}

// saveIdentified records an initiator that logs in anew, before it can use the volume. Such an
// initiator identifies the disks that it finds, or does not log in again by itself. The path has
// the unit open, but not after an error.
func (p *path) saveIdentified(u *unit) error {
	s := p.sess
	if m := p.firstUse(u); m.recognition != scsi.Unidentified || m.resume || m.late || s.mapping.knows(m.number) || s.software != otherSoftware {
		return nil
	}
	u.recognitions.SetRecognition(s.record, scsi.Identified)
	err := u.recognitions.SaveRecognitions()
	if err != nil {
		s.srv.releaseUnit(u)
		err = fmt.Errorf("cannot save the initiators that have identified volume %s: %w", p.lun.Volume, err)
	}
	return err
}

// note records with the volume, in the background, what the initiator port takes it for. The path
// has the unit open.
func (p *path) note(u *unit, b scsi.Recognition) {
	s := p.sess
	if b == scsi.Mistaken && s.software == libiscsi { // the port never returns to clear its entry
		return
	}
	u.recognitions.SetRecognition(s.record, b)
	s.srv.mu.Lock()
	u.refs++
	s.srv.mu.Unlock()
	s.ways.Add(1)
	go func() {
		defer s.ways.Done()
		defer s.srv.releaseUnit(u)
		for backoff := retry.NewBackoff(firstReopenDelay, maxReopenDelay); ; {
			err := u.recognitions.SaveRecognitions()
			if err == nil {
				return
			}
			s.log.Warn("cannot save the initiator's LUN mapping", "lun", p.lun.Number, "volume", p.lun.Volume, "err", err)
			if retry.Sleep(p.ctx, backoff.NextBackOff()) != nil {
				return
			}
		}
	}()
}

// firstCommand is firstUse with what a command shows. The command decides, unless a later one shows
// more.
func (p *path) firstCommand(u *unit, cdb []byte) (m firstUse, decides bool) {
	s, m := p.sess, p.firstUse(u)
	m.probes = scsi.Probes(cdb)
	if m.recognition != scsi.Unidentified && m.recognition != scsi.Former || s.software == otherSoftware {
		return m, true
	}
	m.blind = scsi.IsIO(cdb)
	if s.software == windows { // MPIO tests an idle path, which identifies nothing
		return m, !scsi.TestsReadiness(cdb) || m.resume || s.mapping.knows(m.number)
	}
	if m.blind && (u.standIn != nil || u.lu.IdentifiedByInitiator(s.record)) {
		m.recognition = scsi.Identified // a standby path cannot tell, and executes no I/O
	}
	s.scans = s.scans || m.probes || scsi.TestsReadiness(cdb)
	return m, m.blind || s.scans // the READ CAPACITY of a resize identifies nothing
}

// admits reports whether a command is meant for the volume that the path leads to. The first
// command on the path decides, except REPORT LUNS, which is not about one LUN. Once the initiator
// is unblocked, a rescan decides again. Only the reader calls it.
func (s *session) admits(p *path, at *openLUN, cdb []byte) bool {
	if p.replaced.Load() && scsi.Probes(cdb) && p.isUnblocked() {
		p.met = false
		p.replaced.Store(false)
	}
	if p.met || scsi.ReportsLUNs(cdb) {
		return !p.replaced.Load()
	}
	if m, decides := p.firstCommand(at.unit, cdb); decides {
		p.met = true
		switch ok := s.mapping.admits(m); {
		case !ok:
			p.replaced.Store(true)
			if m.recognition != scsi.Mistaken {
				p.note(at.unit, scsi.Mistaken)
			}
			s.log.Warn("LUN now maps to a different volume; the initiator gets errors until it logs out and in again",
				"lun", p.lun.Number, "volume", p.lun.Volume)
		case m.recognition != scsi.Identified && m.recognition != scsi.NotRecorded:
			p.note(at.unit, scsi.Identified)
		}
	}
	return !p.replaced.Load()
}

// logOut forgets which disks the initiator knows, as it has no disk of the target any more. Only
// the reader calls it.
func (s *session) logOut() {
	if s.target == nil {
		return
	}
	s.mapping.forget()
	for _, p := range s.paths {
		if at := p.openLUN.Load(); at != nil && at.nexus.Alone() && at.unit.recognitions.Recognition(s.record) > scsi.Unidentified {
			p.note(at.unit, scsi.Unidentified)
		}
	}
}

// lunIDs lists the session's LUNs in the eight-byte form, sorted, except those that are blocked.
func (s *session) lunIDs() (ids []uint64) {
	luns := s.target.info.Load().lunsFor(s.who)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range luns {
		if p := s.paths[l.Number]; p == nil || !p.isBlocked() {
			ids = append(ids, lunID(l.Number))
		}
	}
	slices.Sort(ids)
	return ids
}
