package balance

import "pstorage/meta/chunks/placement"

// Rank orders the users of free space. A user of a later rank stops sooner, and so leaves space to
// those before it.
type Rank int

const (
	// Reclaim frees more space than it takes: discards, and packing that shrinks a chunk. A full
	// server lends it space from its own reserve.
	Reclaim Rank = iota
	// Urgent work may take all free space. It restores the writability or the redundancy of data, or
	// applies clients' writes to a replica that has missed them.
	Urgent
	// Client is the allocation of new chunks. It leaves the reserve for overwrites of packed data.
	Client
	// Background is all other work. It also leaves the headroom.
	Background
)

// minHeadroom is for very small servers, which count as full with 16 MiB left.
const minHeadroom = 24 << 20

// Verdict says whether a server has space for some work.
type Verdict int

// The verdicts.
const (
	Fits    Verdict = iota
	Busy            // it may fit once the work in flight has ended
	NoSpace         // it must wait until space is freed or added
)

// Room returns the bytes that work of a rank may take, apart from the work in flight.
func (s *Server) Room(r Rank) uint64 {
	switch r {
	case Reclaim:
		return max(s.Free, 1)
	case Urgent:
		return s.Free
	case Client:
		return s.Free - min(s.Free, s.Reserved)
	}
	return s.Free - min(s.Free, s.Reserved+s.Headroom)
}

// Admit decides whether a server takes work of a rank and size. Work of size 0 needs only some
// space, and does not wait for the work in flight.
func (f Fleet) Admit(server uint32, r Rank, size uint64) Verdict {
	switch s := f[server]; {
	case s == nil:
		return NoSpace
	case r == Reclaim:
		return Fits
	case s.Room(r) < max(size, 1):
		return NoSpace
	case size > 0 && s.Room(r) < size+s.Pending:
		return Busy
	}
	return Fits
}

// Charge counts bytes as being written to a server, and so to all that share its file system.
func (f Fleet) Charge(server uint32, bytes uint64) {
	to := f[server]
	if to == nil {
		return
	}
	if to.Disk == 0 {
		to.Pending += bytes
		return
	}
	for _, s := range f {
		if s.Disk == to.Disk {
			s.Pending += bytes
		}
	}
}

// For returns a copy of the fleet whose free space is the room of a rank.
func (f Fleet) For(r Rank) Fleet {
	out := make(Fleet, len(f))
	for id, s := range f {
		ranked := *s
		ranked.Free, ranked.Reserved, ranked.Headroom = s.Room(r), 0, 0
		out[id] = &ranked
	}
	return out
}

// SetAside sets the space that the later ranks leave free. Each server holds its share of the
// overwrite reserve, and a percentage of its file system's capacity as headroom.
func (f Fleet) SetAside(overwrites uint64, headroomPercent int) {
	all, onDisk := 1.0, map[uint64]uint64{}
	for _, s := range f {
		all += float64(s.Used)
		onDisk[s.Disk] += s.Used
	}
	for _, s := range f {
		s.Reserved = uint64(float64(overwrites) * float64(s.Used) / all)
		used := s.Used
		if s.Disk != 0 {
			used = onDisk[s.Disk]
		}
		if headroomPercent > 0 {
			s.Headroom = max((s.Free+used)/100*uint64(headroomPercent), minHeadroom)
		}
	}
}

// ShareDisks divides the free space of a file system among the candidates on it, since what one
// takes the others lack.
func (f Fleet) ShareDisks(servers []placement.Candidate) {
	sharers := map[uint64]uint64{}
	for _, c := range servers {
		sharers[f[c.Server].Disk]++
	}
	for i := range servers {
		if disk := f[servers[i].Server].Disk; disk != 0 {
			servers[i].Free /= sharers[disk]
		}
	}
}

// Usable returns all servers that can take replicas, each with its share of the free space.
func (f Fleet) Usable() []placement.Candidate {
	all := append(f.Candidates(), f.Reserve()...)
	f.ShareDisks(all)
	return all
}
