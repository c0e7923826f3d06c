package mirror

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/backup"
	"pstorage/backup/mirror/peerpb"
	"pstorage/backup/stream"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/mirrorpb"
)

// goldenToken pins the format. Its key and secret are placeholders.
const goldenToken = tokenPrefix +
	"fNkjrgoQAQEBAQEBAQEBAQEBAQEBARIgAgICAgICAgICAgICAgICAgICAgICAgICAgICAg" +
	"ICAgIaIAMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDIgdlMToyNTIw"

func sampleToken() *peerpb.Token {
	return &peerpb.Token{Pairing: bytes.Repeat([]byte{1}, 16), PublicKey: bytes.Repeat([]byte{2}, 32), Secret: bytes.Repeat([]byte{3}, 32),
		Addresses: []string{"e1:2520"}}
}

func TestATokenKeepsItsFormatAndDetectsTruncation(t *testing.T) {
	if text, err := encodeToken(sampleToken()); err != nil || text != goldenToken {
		t.Fatalf("%s, %v", text, err)
	}
	if got, err := decodeToken(" " + goldenToken + "\r\n"); err != nil || !proto.Equal(got, sampleToken()) {
		t.Errorf("%v, %v", got, err)
	}
	for n := range len(goldenToken) {
		if _, err := decodeToken(goldenToken[:n]); err == nil {
			t.Errorf("the first %d characters were accepted", n)
		}
	}
}

func FuzzToken(f *testing.F) {
	f.Add(goldenToken)
	f.Add(tokenPrefix + "AAAAAA")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := decodeToken(text)
		if err != nil {
			return
		}
		encoded, _ := encodeToken(token)
		if again, err := decodeToken(encoded); err != nil || !proto.Equal(again, token) {
			t.Errorf("%v became %v: %v", token, again, err)
		}
	})
}

func FuzzTransfer(f *testing.F) {
	const size = 256 << 10
	source, header := block.NewMemory(size), stream.Header{Snapshot: stream.ID{1}, Size: size}
	blocktest.Must(f, source, blocktest.Write(60<<10, bytes.Repeat([]byte("data"), 2<<10)))
	var valid bytes.Buffer
	if err := export(f.Context(), backup.Source{Device: source, Progress: func(int64) {}}, header, &valid); err != nil {
		f.Fatal(err)
	}
	f.Add(valid.Bytes())
	f.Add(valid.Bytes()[:valid.Len()/2])
	f.Fuzz(func(t *testing.T, data []byte) {
		sink := backup.Sink{Device: block.NewMemory(size), Note: func(offset int64) error {
			if offset < 0 || offset > size {
				t.Errorf("checkpoint at %d", offset)
			}
			return nil
		}}
		err := importCompressed(t.Context(), sink, header, bytes.NewReader(data))
		if whole := bytes.Equal(data, valid.Bytes()); whole && err != nil || !whole && err == nil && bytes.HasPrefix(valid.Bytes(), data) {
			t.Errorf("%d of %d bytes: %v", len(data), valid.Len(), err)
		}
	})
}

// handshake reports whether both ends of a connection accept each other.
func handshake(t *testing.T, client, server *mirrorpb.Peer, maxVersion uint16) (accepted bool) {
	synctest.Test(t, func(t *testing.T) {
		config, err := tlsConfig(client)
		if err != nil {
			t.Fatal(err)
		}
		config.MinVersion, config.MaxVersion = tls.VersionTLS12, maxVersion
		near, far := net.Pipe()
		_ = near.SetDeadline(time.Now().Add(time.Minute)) // an alert has no reader
		_ = far.SetDeadline(time.Now().Add(time.Minute))
		served := make(chan error)
		listener := &Server{peers: []*mirrorpb.Peer{server}}
		go func() { served <- tls.Server(far, &tls.Config{GetConfigForClient: listener.configFor}).Handshake() }()
		accepted = errors.Join(tls.Client(near, config).Handshake(), <-served) == nil
	})
	return accepted
}

func TestBothEndsPinTheOthersKey(t *testing.T) {
	id, a, b, c := NewID(), random(32), random(32), random(32)
	end := func(own, pinned []byte) *mirrorpb.Peer {
		return &mirrorpb.Peer{Id: id, PrivateKey: own, PublicKey: publicKey(pinned)}
	}
	if !handshake(t, end(a, b), end(b, a), 0) {
		t.Error("the paired keys were refused")
	}
	for name, accepted := range map[string]bool{
		"another client":  handshake(t, end(c, b), end(b, a), 0),
		"another server":  handshake(t, end(a, b), end(c, a), 0),
		"another pairing": handshake(t, &mirrorpb.Peer{Id: NewID(), PrivateKey: a, PublicKey: publicKey(b)}, end(b, a), 0),
		"TLS 1.2":         handshake(t, end(a, b), end(b, a), tls.VersionTLS12),
	} {
		if accepted {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestProgressRenewsThePatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := (&Site{Patience: 20 * time.Second}).persist(t.Context(), func() (bool, error) {
			return time.Since(began) < time.Hour, &PeerError{"west", status.Error(codes.Unavailable, "reset")}
		})
		if took := time.Since(began) - time.Hour; took < 19*time.Second || took > 25*time.Second || err.Error() != "peer west is unavailable: reset" {
			t.Errorf("gave up %v after the last progress: %v", took, err)
		}
	})
}

func TestOneLongAttemptDoesNotEndThePatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outcomes := []error{&PeerError{"west", status.Error(codes.Unavailable, "reset")}, nil}
		err := (&Site{Patience: 20 * time.Second}).persist(t.Context(), func() (_ bool, err error) {
			time.Sleep(time.Hour)
			err, outcomes = outcomes[0], outcomes[1:]
			return false, err
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// limited is a cluster whose mirror has a bandwidth limit.
type limited struct {
	Cluster
	settings *mirrorpb.Settings
}

func (l limited) Change(context.Context, *mirrorpb.Change) (*mirrorpb.Status, error) {
	return &mirrorpb.Status{Mirror: &mirrorpb.Mirror{Settings: l.settings}}, nil
}

type discardingCall struct{ peerpb.Peer_TransferClient }

func (discardingCall) Send(*peerpb.TransferRequest) error { return nil }

func TestATransferFollowsTheBandwidthLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings := &mirrorpb.Settings{Bandwidth: 64 << 10}
		r := &replication{Site: &Site{Cluster: limited{settings: settings}}}
		r.meter.limit(settings)
		w := &frameWriter{ctx: t.Context(), r: r, call: discardingCall{}}
		for _, settings.Bandwidth = range []uint64{64 << 10, 1 << 20} {
			before := r.meter.bytes
			for began := time.Now(); time.Since(began) < 100*time.Second; {
				if _, err := w.Write(make([]byte, recordSize)); err != nil {
					t.Fatal(err)
				}
			}
			if seconds := (r.meter.bytes - before) / settings.Bandwidth; seconds < 94 || seconds > 101 {
				t.Errorf("sent the data of %d s in 100 s at %d bytes per second", seconds, settings.Bandwidth)
			}
		}
	})
}
