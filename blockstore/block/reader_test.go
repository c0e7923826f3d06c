package block

import (
	"testing"

	"pstorage/cs/wire/handoff"
)

type readerOfConnection struct {
	recorder
	pool handoff.Team
}

func (r *readerOfConnection) ReaderTeam() *handoff.Team { return &r.pool }

type recorder struct{}

func (recorder) Complete([]*Request) {}

// requestAndCompleter is a request that is its own completer, as small users of devices have it.
type requestAndCompleter struct {
	*Request
	recorder
}

func TestTheTeamIsTheCompletersUnlessTheRequestHasOne(t *testing.T) {
	reader, own := &readerOfConnection{}, &handoff.Team{}
	itself := &requestAndCompleter{Request: &Request{}}
	itself.Done = itself
	for name, c := range map[string]struct {
		r    *Request
		want *handoff.Team
	}{
		"a connection's":                    {&Request{Done: reader}, &reader.pool},
		"its own":                           {&Request{Done: reader, Team: own}, own},
		"a completer without a connection":  {&Request{Done: recorder{}}, nil},
		"a completer that embeds a request": {itself.Request, nil},
	} {
		if got := TeamOf(c.r); got != c.want {
			t.Errorf("%s: %p, want %p", name, got, c.want)
		}
	}
}
