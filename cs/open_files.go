package cs

import (
	"fmt"

	"pstorage/cs/store"
	"pstorage/internal/openfiles"
)

const (
	// otherFiles is how many files a process needs besides connections and cached chunk files.
	otherFiles = 512
	// minChunkFiles is the smallest cache of open chunk files with which a server starts.
	minChunkFiles = 64
	// Beyond ampleChunkFiles, chunk files get an eighth of the limit. So a limit of 65536 still allows
	// the usual number of connections.
	ampleChunkFiles = 10 << 10
	// maxChunkFiles bounds the kernel memory that open files hold.
	maxChunkFiles = 64 << 10
)

// chunkFilesFor returns how many chunk files each of a process's servers may keep open. At least
// half of the available files are left for connections.
func chunkFilesFor(limit, servers int) (int, error) {
	shares := 2 * max(servers, 1)
	if needed := otherFiles + shares*minChunkFiles; limit < needed {
		return 0, fmt.Errorf("the open file limit is %d, but at least %d are required; %s", limit, needed, openfiles.Advice)
	}
	return min((limit-otherFiles)/shares, max(ampleChunkFiles, limit/8), maxChunkFiles), nil
}

// fitOpenFiles sizes the cache of chunk files for the process's limit.
func (s *Server) fitOpenFiles() (err error) {
	limit := openfiles.Limit()
	if s.chunkFiles, err = chunkFilesFor(limit, s.cfg.ServersInProcess); err == nil && s.chunkFiles < store.MostFiles {
		s.log.Warn("the open file limit is low, which reduces performance", "limit", limit, "chunk_files", s.chunkFiles, "advice", openfiles.Advice)
	}
	return err
}
