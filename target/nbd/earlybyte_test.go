package nbd

import "testing"

func TestTheEarlyByteIsTheBeginningOfTheFirstReply(t *testing.T) {
	_, path := start(t, demo(t), Limits{})
	nc, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{EarlyByte: true})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	p := &peer{t, nc}
	early := p.read(1)
	p.request(header{cmd: cmdFlush, cookie: 7}, nil)
	want := make([]byte, simpleSize)
	putSimple(want, nbdOK, 7)
	if got := append(early, p.read(simpleSize-1)...); string(got) != string(want) {
		t.Errorf("the first reply is %x, want %x", got, want)
	}
	p.alive()
}

func TestThereIsNoEarlyByteWithStructuredReplies(t *testing.T) {
	_, path := start(t, demo(t), Limits{})
	p := dial(t, path)
	p.greet(flagFixedNewstyle | flagNoZeroes)
	p.option(optEarlyByte, nil)
	p.wantReply(optEarlyByte, repAck)
	p.enter("demo", features{structured: true})
	p.request(header{cmd: cmdDisc}, nil)
	p.wantEnd()
}
