package fsm

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

func requestBench(t *testing.T, level uint64) *bench {
	t.Helper()
	b := newBench(t)
	if _, err := b.do(&fsmpb.Init{Cluster: "c", ClusterId: alice, Level: level}); err != nil {
		t.Fatal(err)
	}
	return b
}

func requestKey(n int) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, RequestKeySize-8), uint64(n))
}

// request applies a command as request n.
func (b *bench) request(t *testing.T, n int, at time.Duration, c *fsmpb.Command) (any, error) {
	t.Helper()
	c.Request = &fsmpb.Request{Key: requestKey(n), Time: int64(at)}
	data, err := proto.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	b.index++
	result := b.Apply(&raft.Log{Index: b.index, Type: raft.LogCommand, Data: data})
	err, _ = result.(error)
	return result, err
}

func (b *bench) remembered(t *testing.T, n int) (result any, found bool, log RequestLog) {
	t.Helper()
	if err := b.View(func(v *View) error {
		result, found = v.RequestResult(requestKey(n))
		log = v.RequestLog()
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return result, found, log
}

func reply(size int) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_Reply{Reply: &fsmpb.Reply{Message: make([]byte, size)}}}
}

func TestARequestIsExecutedOnce(t *testing.T) {
	b := requestBench(t, requestLevel)
	if _, err := b.request(t, 1, 1, wrap(&fsmpb.CreateServer{Host: "h"})); err != nil {
		t.Fatal(err)
	}
	before := b.dump()["servers"]
	if _, err := b.request(t, 1, 2, wrap(&fsmpb.CreateServer{Host: "h"})); !errors.Is(err, ErrConflict) {
		t.Errorf("second command of the request: %v", err)
	}
	if after := b.dump()["servers"]; len(after) != 1 || !reflect.DeepEqual(before, after) {
		t.Errorf("servers: %v, before %v", after, before)
	}
}

func TestARefusedRequestIsNotRemembered(t *testing.T) {
	b := requestBench(t, requestLevel)
	if _, err := b.request(t, 1, 1, wrap(&fsmpb.RemoveNode{Path: "/missing"})); !errors.Is(err, ErrNotFound) {
		t.Fatal(err)
	}
	if _, found, log := b.remembered(t, 1); found || log != (RequestLog{}) {
		t.Errorf("found %v, log %+v", found, log)
	}
}

func TestARequestWaitsForItsLevel(t *testing.T) {
	b := requestBench(t, requestLevel-1)
	if _, err := b.request(t, 1, 1, wrap(&fsmpb.CreateServer{Host: "h"})); !errors.Is(err, ErrLevel) {
		t.Errorf("%v, want ErrLevel", err)
	}
}

func TestAResultOutlivesItsFile(t *testing.T) {
	b := requestBench(t, requestLevel)
	first, err := b.request(t, 1, 1, wrap(&fsmpb.CreateNode{Path: "/f", Size: 1 << 30}))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.do(&fsmpb.RemoveNode{Path: "/f"}); err != nil {
		t.Fatal(err)
	}
	again, _, _ := b.remembered(t, 1)
	want, _ := json.Marshal(first)
	if have, _ := json.Marshal(again); string(have) != string(want) {
		t.Errorf("remembered %s, want %s", have, want)
	}
}

func TestResultsExpire(t *testing.T) {
	b := requestBench(t, requestLevel)
	for n, at := range []time.Duration{time.Second, time.Minute, RequestRetention + time.Second} {
		if _, err := b.request(t, n, at, reply(1)); err != nil {
			t.Fatal(err)
		}
	}
	for n, want := range []bool{false, true, true} {
		if _, found, log := b.remembered(t, n); found != want || log.Forgotten != time.Second {
			t.Errorf("request %d: found %v, log %+v", n, found, log)
		}
	}
}

func TestResultsTakeBoundedSpace(t *testing.T) {
	const size = 8 << 20
	b := requestBench(t, requestLevel)
	for n := range MaxRequestBytes / size {
		if _, err := b.request(t, n, time.Duration(n+1), reply(size)); err != nil {
			t.Fatal(err)
		}
	}
	if _, found, log := b.remembered(t, 0); found || log.Bytes > MaxRequestBytes || log.Forgotten != 1 {
		t.Errorf("the oldest: found %v, log %+v", found, log)
	}
	if _, found, _ := b.remembered(t, 1); !found {
		t.Error("more was forgotten than necessary")
	}
}

func TestTheFormatOfRequestsIsStable(t *testing.T) {
	b := requestBench(t, requestLevel)
	if _, err := b.request(t, 7, time.Second, wrap(&fsmpb.CreateNode{Path: "/f", Size: 1 << 30})); err != nil {
		t.Fatal(err)
	}
	d := b.dump()
	have := fmt.Sprintf("requests %x\nrequest-order %x\nsummary %x\n", d["requests"], d["request-order"], d["cluster"][string(requestsKey)])
	const golden = "testdata/requests.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || have != string(want) {
		t.Errorf("have:\n%swant:\n%s%v", have, want, err)
	}
}

func FuzzRememberedResult(f *testing.F) {
	seed, _ := proto.Marshal(encodeResult(&File{ID: 16, Node: &fsmpb.Node{Size: 1}, Quotas: []Quota{{Path: "/"}}}))
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var r fsmpb.RequestResult
		if proto.Unmarshal(data, &r) != nil {
			return
		}
		tx := &txn{}
		first := encodeResult(tx.decodeResult(&r))
		if second := encodeResult(tx.decodeResult(first)); tx.err == nil && !proto.Equal(first, second) {
			t.Errorf("%v became %v", first, second)
		}
	})
}
