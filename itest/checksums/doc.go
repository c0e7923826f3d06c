// Package checksums tests the two kinds of block checksum together. The tests of the store, of
// packs and of the client cannot, because they call chunk.UseCRCForTests.
package checksums
