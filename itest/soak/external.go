package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"
)

// runExternal runs the guests for a test that has its own cluster, with an empty volume of each
// guest's name. It answers each line of its input with the longest pause since the last answer,
// once all guests have made progress. At the end of the input, it checks their volumes.
func (s *soak) runExternal(ctx context.Context) error {
	s.site = &site{logs: s.options.dir, scratch: s.options.dir}
	if err := os.Chmod(s.options.dir, 0o755); err != nil { // the database runs as another user
		return err
	}
	h := &host{site: s.site, name: s.options.socket, external: s.options.socket}
	for name := range strings.SplitSeq(s.options.guests, ",") {
		g, err := newGuest(name, h)
		if err != nil {
			return err
		}
		s.guests = append(s.guests, g)
	}
	if err := s.eachGuest((*guest).setUp)(ctx); err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := s.awaitProgress(ctx); err != nil {
			return err
		}
		var longest int64
		for _, g := range s.guests {
			longest = max(longest, g.longestPause.Swap(0))
		}
		fmt.Println(time.Duration(longest))
	}
	return s.eachGuest((*guest).retire)(ctx)
}
