package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

// leased is a file whose lease one client after the other takes.
type leased struct {
	*bench
	t           *testing.T
	file, epoch uint64
}

// grant returns the data epoch.
func (l *leased) grant(c *fsmpb.Grant) uint64 {
	l.t.Helper()
	c.File, c.Epoch, c.Holder = l.file, l.epoch, &fsmpb.Holder{Id: alice}
	n := must[*Granted](l.t, l.bench, c).File.Node
	l.epoch = n.Epoch
	return n.DataEpoch
}

func (l *leased) close(unchanged bool) {
	l.t.Helper()
	must[*File](l.t, l.bench, &fsmpb.CloseFile{File: l.file, Epoch: l.epoch, Client: alice, Unchanged: unchanged})
}

func TestADataEpochLastsUntilAnotherClientMayHaveWritten(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(l *leased, own uint64)
		lasts     bool
	}{
		"nothing":                {func(*leased, uint64) {}, true},
		"a takeover":             {func(l *leased, _ uint64) { l.grant(&fsmpb.Grant{ReadOnly: true}) }, true},
		"an answer that is lost": {func(l *leased, own uint64) { l.grant(&fsmpb.Grant{Resumes: own}) }, true},
		"a reader":               {func(l *leased, _ uint64) { l.grant(&fsmpb.Grant{}); l.close(true) }, true},
		"a writer":               {func(l *leased, _ uint64) { l.grant(&fsmpb.Grant{}); l.close(false) }, false},
		"a holder that dies":     {func(l *leased, _ uint64) { l.grant(&fsmpb.Grant{}) }, false},
		"a writer that resumes, and writes no more": {func(l *leased, _ uint64) {
			l.grant(&fsmpb.Grant{Resumes: l.grant(&fsmpb.Grant{})})
			l.close(true)
		}, false},
		"recovered metadata": {func(l *leased, _ uint64) {
			wants(l.t, l.bench, member("1", dataEpochLevel), nil)
			wants(l.t, l.bench, &fsmpb.Recovered{Id: 1, Skip: 1 << 20}, nil)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			b, file := lunOfLevel(t, dataEpochLevel)
			l := &leased{bench: b, t: t, file: file}
			own := l.grant(&fsmpb.Grant{})
			c.meanwhile(l, own)
			if now := l.grant(&fsmpb.Grant{Resumes: own}); own == 0 || (now == own) != c.lasts {
				t.Errorf("data epoch %d, then %d", own, now)
			}
		})
	}
}

func TestThereAreNoDataEpochsBeforeAllMembersKnowThem(t *testing.T) {
	b, file := lunOfLevel(t, dataEpochLevel-1)
	l := &leased{bench: b, t: t, file: file}
	if got := l.grant(&fsmpb.Grant{}); got != 0 {
		t.Errorf("data epoch %d", got)
	}
	wants(t, b, &fsmpb.Grant{File: file, Epoch: l.epoch, Holder: &fsmpb.Holder{Id: alice}, ReadOnly: true}, ErrLevel)
	wants(t, b, &fsmpb.CloseFile{File: file, Epoch: l.epoch, Client: alice, Unchanged: true}, ErrLevel)
}
