package store

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// Severity of a problem.
type Severity uint8

const (
	// Note: no data are bad, but space is wasted, or there are traces of a crash.
	Note Severity = iota
	// Torn: a block of an unverified replica does not match its checksum. Clearing the replica repairs
	// it (R6).
	Torn
	// Damage: a replica that counts as good is not.
	Damage
)

func (v Severity) String() string {
	switch v {
	case Note:
		return "note"
	case Torn:
		return "torn"
	}
	return "damage"
}

// NoBlock is the Block of a problem that does not concern a single block.
const NoBlock = ^uint32(0)

// Problem is one finding of Check.
type Problem struct {
	Severity Severity
	ID       chunk.ID // file 0: the problem concerns no chunk
	Layer    uint32   // 0: the whole replica
	Block    uint32   // or NoBlock
	What     string
}

func (p Problem) String() string {
	where := "store"
	if p.ID.File != 0 {
		where = "chunk " + p.ID.String()
	}
	if p.Layer != 0 {
		where += fmt.Sprintf(", layer %d", p.Layer)
	}
	if p.Block != NoBlock {
		where += fmt.Sprintf(", block %d", p.Block)
	}
	return p.Severity.String() + ": " + where + ": " + p.What
}

// Summary counts what Check has found.
type Summary struct {
	Replicas, Layers, Unverified int
	Blocks, Zeros, Lost          uint64 // blocks with data, which were verified; zeroed blocks; blocks without any good copy
	Damaged                      int    // problems of severity Damage, in replicas that are not marked as damaged
	Marked                       int    // replicas in sync that are marked as damaged
	Aside                        int    // files set aside for inspection
}

// Check verifies a whole store that is not in use: the files, headers, tables and blocks of every
// replica, and that there are no other files. It changes nothing. It calls report for each problem,
// and returns an error only if it could not finish.
func Check(fsys disk.FS, dir string, report func(Problem)) (Summary, error) {
	was, err := readState(fsys, dir)
	if err != nil {
		return Summary{}, fmt.Errorf("cannot check %s: %w", dir, err)
	}
	c := &checker{fs: fsys, dir: dir, was: was, report: report, files: map[string]bool{}}
	for _, id := range slices.SortedFunc(maps.Keys(was.replicas), compareIDs) {
		c.replica(id, was.replicas[id])
	}
	if was.journal != nil {
		if info := was.journal.inspect(fsys, dir); info.Damage != nil {
			c.problem(Damage, chunk.ID{}, 0, NoBlock, info.Damage.Error()+"; restore the journal, or discard it with configure-cs -d --force")
		} else if info.Records > 0 {
			c.problem(Note, chunk.ID{}, 0, NoBlock, fmt.Sprintf("the write journal in %s will be replayed at the next start "+
				"(records: %d)", info.Dir, info.Records))
		}
	}
	if err := c.strays(chunksName + "/"); err != nil {
		return c.sum, fmt.Errorf("cannot check %s: %w", dir, err)
	}
	if err := c.aside(); err != nil {
		return c.sum, fmt.Errorf("cannot check %s: %w", dir, err)
	}
	return c.sum, nil
}

type checker struct {
	fs     disk.FS
	dir    string
	was    *saved
	report func(Problem)
	sum    Summary
	files  map[string]bool // files that belong to replicas

	problems int // reported
}

func (c *checker) problem(v Severity, id chunk.ID, layer, block uint32, what string) {
	c.problems++
	if v == Damage {
		c.sum.Damaged++
	}
	c.report(Problem{Severity: v, ID: id, Layer: layer, Block: block, What: what})
}

// hasHeader reports whether a file exists with its header and size.
func (c *checker) hasHeader(id chunk.ID, layer uint32) bool {
	f, err := c.fs.OpenRaw(c.dir + "/" + layerName(id, layer))
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = checkHeader(f, chunk.Header{ID: id, Layer: layer, Blocks: c.was.replicas[id].blocks})
	return err == nil
}

func (c *checker) replica(id chunk.ID, rec record) {
	c.sum.Replicas++
	for _, num := range rec.fileNums() {
		c.files[layerName(id, num)] = true
	}
	if rec.state == removing {
		c.problem(Note, id, 0, NoBlock, "deletion in progress")
		return
	}
	if rec.emptied {
		c.problem(Note, id, 0, NoBlock, "it has been packed, and its files will be deleted at the next start")
		return
	}
	if _, ok := c.was.epochs[id.File]; !ok && rec.state != Stale {
		c.problem(Damage, id, 0, NoBlock, "its file has no fencing epoch")
	}
	bad := Damage
	cause, open := c.was.activity[id]
	switch {
	case cause != Sound, open && !c.was.clean:
		c.sum.Unverified++
		bad = Torn
	case rec.damaged || rec.state == Stale:
		bad = Note
	}
	before := c.problems
	for _, l := range rec.layers {
		c.sum.Layers++
		if c.was.provisional[id] == l && !c.hasHeader(id, l) {
			c.problem(Note, id, l, NoBlock, "the file was new at a power failure, and will be created again at the next start")
			continue
		}
		c.layer(chunk.Header{ID: id, Layer: rec.file(l), Blocks: rec.blocks}, bad)
	}
	if rec.damaged && rec.state != Stale && c.problems > before { // without problems, the bad blocks have been rewritten
		c.sum.Marked++
		c.problem(Note, id, 0, NoBlock, "marked as corrupt")
	}
}

// layer reports the problems of a file. bad is the severity of a bad block. Problems of the whole
// file are damage, unless the replica is stale or marked as damaged. Scrubs do not read a stale
// replica, which stays on the disk for a grace period.
func (c *checker) layer(h chunk.Header, bad Severity) {
	whole := Damage
	if rec := c.was.replicas[h.ID]; rec.damaged || rec.state == Stale {
		whole = Note
	}
	f, err := c.fs.Open(c.dir + "/" + layerName(h.ID, h.Layer))
	if err != nil {
		c.problem(whole, h.ID, h.Layer, NoBlock, err.Error())
		return
	}
	defer f.Close()
	h, err = checkHeader(f, h)
	if err != nil {
		c.problem(whole, h.ID, h.Layer, NoBlock, err.Error())
		return
	}
	var orphans *orphanCheck
	if bad != Torn {
		orphans = &orphanCheck{c.fs, c.dir, c.was.replicas[h.ID], c.was.gone[h.ID.File]}
	}
	codes, err := readTable(f, h, orphans)
	if err != nil {
		c.problem(whole, h.ID, h.Layer, NoBlock, err.Error())
		return
	}
	block := make([]byte, chunk.BlockSize)
	for i, code := range codes {
		switch {
		case code == chunk.Zeros:
			c.sum.Zeros++
		case code == chunk.Lost:
			c.sum.Lost++
			if i == 0 || codes[i-1] != chunk.Lost { // only the first of each run, as a whole chunk may be lost
				c.problem(Note, h.ID, h.Layer, uint32(i), "lost; no intact replica remained")
			}
		case chunk.HasData(code):
			c.sum.Blocks++
			if _, err := f.ReadAt(block, h.DataOffset(uint32(i))); err != nil {
				c.problem(whole, h.ID, h.Layer, uint32(i), err.Error())
			} else if !chunk.Verify(h.ID, uint32(i), code, block) {
				c.problem(bad, h.ID, h.Layer, uint32(i), describeMismatch(h, uint32(i), code))
			}
		}
	}
}

func describeMismatch(h chunk.Header, block, code uint32) string {
	if code == h.Erased(block) {
		return "its entry in the block table is zeroed"
	}
	return fmt.Sprintf("data does not match checksum %08x", code)
}

// aside reports the files that were set aside, and what is wrong with each.
func (c *checker) aside() error {
	all, err := asides(c.fs, c.dir)
	for _, a := range all {
		c.sum.Aside++
		c.problem(Note, a.ID, a.Layer, NoBlock, fmt.Sprintf("quarantined at %s: %s", a.When.Format(time.RFC3339), inspect(c.fs, c.dir, a)))
	}
	return err
}

// maxNamed is the most bad blocks of a file that inspect lists.
const maxNamed = 16

// inspect describes in one line what is wrong with a file that was set aside.
func inspect(fsys disk.FS, dir string, a Aside) string {
	f, err := fsys.Open(dir + "/" + a.Name)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	h, codes, err := readLayer(f)
	if err != nil {
		return err.Error()
	}
	bad, total := badBlocks(f, h, codes), len(codes)
	if len(bad) == 0 {
		return "all blocks match their checksums"
	}
	named := bad[:min(len(bad), maxNamed)]
	return fmt.Sprintf("checksum mismatch in %d of %d blocks: %v", len(bad), total, named)
}

// readLayer reads the header and the table of any file.
func readLayer(f disk.File) (h chunk.Header, codes []uint32, err error) {
	p := make([]byte, chunk.HeaderSize)
	if _, err = f.ReadAt(p, 0); err != nil {
		return h, nil, fmt.Errorf("header: %w", err)
	}
	if h, err = chunk.DecodeHeader(p); err != nil {
		return h, nil, err
	}
	codes, err = readTable(f, h, &orphanCheck{})
	return h, codes, err
}

// badBlocks returns the blocks that do not match their checksums, or cannot be read.
func badBlocks(f disk.File, h chunk.Header, codes []uint32) (bad []uint32) {
	block := make([]byte, chunk.BlockSize)
	for i, code := range codes {
		if !chunk.HasData(code) {
			continue
		}
		if _, err := f.ReadAt(block, h.DataOffset(uint32(i))); err != nil || !chunk.Verify(h.ID, uint32(i), code, block) {
			bad = append(bad, uint32(i))
		}
	}
	return bad
}

// strays reports files that belong to no replica. A crash leaves one if it comes between the
// creation of a file and its record.
func (c *checker) strays(directory string) error {
	names, err := c.fs.List(c.dir + "/" + strings.TrimSuffix(directory, "/"))
	if err != nil {
		return err
	}
	for _, n := range names {
		switch name := path.Clean(directory + n); {
		case strings.HasSuffix(n, "/"):
			if err := c.strays(directory + n); err != nil {
				return err
			}
		case !c.files[name]:
			c.problem(Note, chunk.ID{}, 0, NoBlock, name+" does not belong to any replica")
		}
	}
	return nil
}
