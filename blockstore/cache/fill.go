package cache

import "pstorage/blockstore/block"

// maxWrites is how many writes the SSD has in flight at most. Further data are not admitted this
// time.
const maxWrites = 32

// Fill takes a copy of what a read has got from the cluster, and writes it to the SSD later. Offset
// and length must be whole blocks; otherwise it takes nothing.
func (v *Volume) Fill(a Admission, data []byte, offset int64) {
	length := int64(len(data))
	if !a.Wanted() || length == 0 || length > maxTransfer || (offset|length)%block.Size != 0 {
		return
	}
	j := newJob(len(data))
	var sources [maxTransfer / block.Size]int32
	from := v.reserve(a, j, offset, sources[:0])
	if len(from) == 0 {
		j.release()
		return
	}
	n := 0
	for i, p := range j.pieces {
		n += copy(j.buffer[n:], data[from[i]:][:p.length()])
	}
	j.buffer = j.buffer[:n]
	go v.c.write(j)
}

// reserve adds a piece to the job for each run of blocks that the cache lacks and has room for. For
// each it appends to from where the run begins in the data. If there are any, the job has to be
// written.
func (v *Volume) reserve(a Admission, j *job, offset int64, from []int32) []int32 {
	c := v.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped || c.writes >= maxWrites || v.generation == nil || v.generation.number != a.generation {
		return nil
	}
	for unit, touched := range units(offset, int64(len(j.buffer))) {
		place, found := v.slotFor(unit, a.boot)
		if !found || c.index.slots[place].readers > 0 { // a read without a range lock may be loading the old blocks
			continue
		}
		s := &c.index.slots[place]
		lacking := touched &^ (s.valid | s.writing)
		s.writing |= lacking
		s.pending |= lacking
		for ; lacking != 0; lacking &^= lacking.firstRun() {
			j.pieces = append(j.pieces, piece{place, lacking.firstRun()})
			from = append(from, int32(int64(unit)*SlotSize+int64(lacking.first())*block.Size-offset))
		}
	}
	if len(from) > 0 {
		c.writes++
		c.jobs.Add(1)
	}
	return from
}

// slotFor returns the slot of a unit. If there is none, it evicts another. Cache.mu is held.
func (v *Volume) slotFor(unit uint64, boot bool) (place uint32, found bool) {
	x := &v.c.index
	if place, found = x.places[key{v.generation.number, unit}]; found {
		return place, true
	}
	from := &x.main
	if boot {
		if v.bootSlots == 0 { // reads that were in flight together have used them up
			return 0, false
		}
		from = &x.boot
		v.bootSlots--
	}
	if place, found = x.victim(from); found {
		v.c.evict(place)
		x.assign(place, v.generation, unit)
	}
	return place, found
}

// write does a job, and makes those of its blocks valid that were not invalidated meanwhile.
func (c *Cache) write(j *job) {
	defer c.jobs.Done()
	defer j.release()
	if c.index.sums != nil {
		for i := range len(j.buffer) / block.Size {
			j.sums = append(j.sums, checksum(j.buffer, i))
		}
	}
	err := j.transfer(j.buffer, c.file.WriteAt)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writes--
	if err != nil {
		c.fail(err)
		return
	}
	sums := j.sums
	for _, p := range j.pieces {
		sums = sums[copy(c.index.sumsOf(p), sums):]
		s := &c.index.slots[p.place]
		s.valid |= s.pending & p.blocks
		s.pending &^= p.blocks
		s.writing &^= p.blocks
	}
	c.stats.WrittenBytes += int64(len(j.buffer))
}
