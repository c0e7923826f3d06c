package mirror

import "pstorage/cs/chunk"

// These tests need different blocks with equal checksums.
func init() { chunk.UseCRCForTests() }
