package discovery

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/internal/smallfile"
)

// Learn stores the client addresses that the cluster has named, for programs that start later: the
// administrator's bs.list may not name any server that still exists. If several programs do so at
// once, one of them wins.
func Learn(paths Layout, addresses []string) error {
	if len(addresses) == 0 || slices.Equal(addresses, learned(paths)) {
		return nil
	}
	path := paths.LearnedList()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return smallfile.Replace(path, []byte(strings.Join(addresses, "\n")+"\n"), 0o644)
}

// Forget removes the stored addresses of an earlier cluster of the same name.
func Forget(paths Layout) error {
	err := os.Remove(paths.LearnedList())
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

// learned returns the stored addresses, none if they cannot be read: they are only an aid.
func learned(paths Layout) []string {
	list, err := readList(paths.LearnedList())
	if err != nil || len(list) > maxServers {
		return nil
	}
	return list
}
