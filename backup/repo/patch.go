package repo

const (
	// pageSize is the unit of a patch. It is part of the format.
	pageSize      = 4096
	pagesPerBlock = BlockSize / pageSize
	// maxPatchPages limits a patch, which is uploaded again whenever its block changes. At 1% of
	// random writes between backups, this limit results in about the smallest average upload.
	maxPatchPages = 32
)

// patch replaces some pages of a stored block. It holds every page that has changed since that
// block was stored, so it never depends on an earlier patch. The zero value replaces nothing.
type patch struct {
	ref   // of the pages, in ascending order
	pages bitSet
}

// apply reports whether data, the contents of the patch's blob, has the right size.
func (p patch) apply(block, data []byte) bool {
	if len(data) != p.pages.count()*pageSize {
		return false
	}
	for first, length := range p.pages.runs() {
		data = data[copy(block[first*pageSize:], data[:length*pageSize]):]
	}
	return true
}

// extract returns the pages of a block that the patch replaces.
func (p patch) extract(block []byte) []byte {
	data := make([]byte, 0, p.pages.count()*pageSize)
	for first, length := range p.pages.runs() {
		data = append(data, block[first*pageSize:][:length*pageSize]...)
	}
	return data
}

// content locates a node or a block. Only a block can have a patch.
type content struct {
	ref
	patch patch
}

// blobs returns the blob of the node or block, and that of its patch, if any.
func (c content) blobs() []ref {
	if c.patch.isZero() {
		return []ref{c.ref}
	}
	return []ref{c.ref, c.patch.ref}
}

// key identifies the data, wherever it is stored.
func (c content) key() string {
	return string(c.digest[:]) + string(c.patch.digest[:]) + string(c.patch.pages[:])
}

// patchAfter returns the pages of the block's next patch, and whether it is cheaper than storing
// the whole block. Such a patch cannot cover all of the block's data, so a block of zeros always
// loses its entry.
func (c content) patchAfter(changed bitSet) (pages bitSet, worthwhile bool) {
	pages = c.patch.pages.union(changed)
	count := pages.count()
	return pages, count > 0 && count <= min(maxPatchPages, int(c.length)/2/pageSize)
}
