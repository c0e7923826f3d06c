package image

import (
	"fmt"
	"slices"
)

// Finding is something that is wrong with an image.
type Finding struct {
	Text string
	// Fatal: data are missing or wrong, whatever is done. Repair then needs the permission to lose
	// what cannot be saved.
	Fatal bool
}

// Report is the result of a check.
type Report struct {
	Header   Header
	Clusters int64 // of the disk
	Used     int64 // by data
	Unused   int64 // clusters in the file that nothing names; harmless
	InUse    bool  // the image was not closed
	Findings []Finding
	Omitted  int // findings that are not in the list
}

// maxFindings is the most findings that are described.
const maxFindings = 100

func (r *Report) add(fatal bool, format string, a ...any) {
	if len(r.Findings) == maxFindings && !fatal {
		r.Omitted++
		return
	}
	if len(r.Findings) >= maxFindings { // one fatal finding has to be in the list
		r.Omitted++
		r.Findings[maxFindings-1].Fatal = true
		return
	}
	r.Findings = append(r.Findings, Finding{fmt.Sprintf(format, a...), fatal})
}

// Fatal tells whether one of the findings is.
func (r *Report) Fatal() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Fatal })
}

// check is a check under way, which may repair.
type check struct {
	*layer
	Report
	length int64
	slots  *slots
	twice  []int64 // clusters whose data another one uses too
}

// Check looks for what is wrong with an image file that nobody has open for writing.
func Check(file File) (*Report, error) {
	c, err := examine(file)
	if err != nil {
		return nil, err
	}
	return &c.Report, nil
}

// Repair repairs an image file, and returns what Check would have said before. If findings are
// fatal, it changes nothing unless force is set: then clusters without good data read as zeros, or
// as what the image below has.
func Repair(file File, force bool) (*Report, error) {
	c, err := examine(file)
	if err != nil {
		return nil, err
	}
	if c.Fatal() && !force {
		return &c.Report, damaged("%s", c.Findings[slices.IndexFunc(c.Findings, func(f Finding) bool { return f.Fatal })].Text)
	}
	return &c.Report, c.repair()
}

func examine(file File) (*check, error) {
	l, err := openLayer(file)
	if err != nil {
		return nil, err
	}
	length, err := file.Size()
	if err != nil {
		return nil, err
	}
	c := &check{layer: l, length: length, slots: newSlots(l.head, length)}
	c.Header, c.InUse, c.Clusters = l.head, l.head.InUse(), (l.head.Size+l.head.Cluster-1)/l.head.Cluster
	if c.InUse {
		c.add(false, "the image was not closed cleanly")
	}
	if l.head.flags&flagConverting != 0 {
		c.add(true, "a version conversion was interrupted")
	}
	if rest := (length - l.head.DataStart) % l.head.Cluster; rest != 0 {
		c.add(false, "the file ends with a partial cluster of %d bytes", rest)
	}
	for cluster := range l.table.allocated() {
		c.entry(cluster)
	}
	if l.head.extension != 0 {
		c.extension()
	}
	c.Unused = c.slots.unused()
	return c, nil
}

// entry checks an entry of the table, and removes it in memory if it is wrong.
func (c *check) entry(cluster int64) {
	place, ok := c.place(cluster)
	if !ok {
		return
	}
	if cluster >= c.Clusters {
		c.add(false, "cluster %d is beyond the end of the disk", cluster)
		c.table.set(cluster, 0)
		return
	}
	err := c.slots.claim(place)
	if err == nil {
		c.Used++
		return
	}
	c.add(true, "cluster %d: %v", cluster, err)
	n := (place - c.slots.start) / c.slots.cluster
	if place >= c.slots.start && (place-c.slots.start)%c.slots.cluster == 0 && n < c.slots.count {
		c.twice = append(c.twice, cluster)
		return
	}
	c.table.set(cluster, 0)
}

// extension checks the extension, and claims its clusters.
func (c *check) extension() {
	if c.head.state != stateExtension {
		c.add(false, "the format extension is older than the data")
		return
	}
	d := &Disk{layers: []*layer{c.layer}, cluster: c.head.Cluster, readOnly: true}
	d.size.Store(c.head.Size)
	b := make([]byte, c.head.Cluster)
	err := readFull(c.file, b, c.head.extension)
	if err == nil {
		err = c.slots.claim(c.head.extension)
	}
	var features []feature
	if err == nil {
		features, err = decodeExtension(b)
	}
	if err != nil {
		c.add(false, "%v", errExtension)
		return
	}
	for _, f := range features {
		if err := d.loadBitmap(f); err != nil {
			c.add(false, "cannot read feature %#x of the format extension", f.magic)
			continue
		}
		s, _ := decodeBitmap(f.data)
		for _, part := range s.parts {
			if part > 1 && c.slots.claim(int64(part)*sector) != nil {
				c.add(false, "bitmap data at sector %d overlaps other data", part)
			}
		}
	}
}

// repair writes a table without mistakes.
func (c *check) repair() error {
	end := c.slots.start + c.slots.count*c.slots.cluster
	for _, cluster := range c.twice { // each gets data of its own, the same for all
		from, _ := c.place(cluster)
		if err := copyRange(c.file, from, end, c.head.Cluster); err != nil {
			return err
		}
		c.table.set(cluster, uint32(end/c.head.unit()))
		end += c.head.Cluster
	}
	if err := c.file.Truncate(end); err != nil {
		return err
	}
	if err := c.file.Sync(); err != nil {
		return err
	}
	const step = piece / entrySize
	for i := int64(0); i < c.table.count; i += step {
		if _, err := c.file.WriteAt(c.table.encode(i, min(c.table.count, i+step)), headerSize+entrySize*i); err != nil {
			return err
		}
	}
	if err := c.file.Sync(); err != nil {
		return err
	}
	return c.close()
}

// close marks the image as closed, and frees what nothing names.
func (c *check) close() error {
	keep := c.head.state == stateExtension && c.head.extension != 0 && len(c.Findings) == 0
	c.head.flags = 0
	if !keep {
		c.head.state, c.head.extension = stateClosed, 0
	}
	if _, err := c.file.WriteAt(c.head.encode(), 0); err != nil {
		return err
	}
	if err := c.file.Sync(); err != nil {
		return err
	}
	if !keep && c.Header.extension != 0 {
		return nil // its clusters are freed by whoever opens the image next
	}
	for offset, length := range c.slots.gaps() {
		if err := c.file.Zero(offset, length); err != nil {
			return err
		}
	}
	return c.file.Sync()
}
