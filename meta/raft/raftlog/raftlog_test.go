package raftlog

import (
	"log/slog"
	"strings"
	"testing"
)

func TestRefusedPreVotesAreDebugMessages(t *testing.T) {
	var out strings.Builder
	log := New(slog.New(slog.NewTextHandler(&out, nil)))
	log.Warn("rejecting pre-vote request since we have a leader")
	log.Warn("failed to contact")
	if got := out.String(); strings.Contains(got, "pre-vote") || !strings.Contains(got, "failed to contact") {
		t.Errorf("logged %q", got)
	}
}
